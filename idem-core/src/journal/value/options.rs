//! Counts the `Some`s in a value, to notice a result that JSON would change.
//!
//! Suppose an effect returns `Some(())`. That is stored as `null`, and read back as `None`. Both have the
//! same JSON, so only a serializer can tell them apart. `round_trip` compares the counts before and after,
//! and returns an error if they differ.

use serde::{Serialize, Serializer, ser};

pub(super) fn count<T: Serialize>(value: &T) -> Option<usize> {
    let mut counter = Counter(0);
    value.serialize(&mut counter).ok().map(|()| counter.0)
}

struct Counter(usize);

type Result<T = ()> = std::result::Result<T, std::fmt::Error>;
type Name = &'static str;

macro_rules! leaves {
    ($($method:ident($($argument:ty),*))*) => {$(
        fn $method(self $(, _: $argument)*) -> Result {
            Ok(())
        }
    )*};
}

macro_rules! containers {
    ($($kind:ident $method:ident($($argument:ty),*))*) => {$(
        type $kind = Self;

        fn $method(self $(, _: $argument)*) -> Result<Self> {
            Ok(self)
        }
    )*};
}

impl Serializer for &mut Counter {
    type Ok = ();
    type Error = std::fmt::Error;

    leaves! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char) serialize_str(&str)
        serialize_bytes(&[u8]) serialize_none() serialize_unit() serialize_unit_struct(Name)
        serialize_unit_variant(Name, u32, Name)
    }

    containers! {
        SerializeSeq serialize_seq(Option<usize>)
        SerializeTuple serialize_tuple(usize)
        SerializeTupleStruct serialize_tuple_struct(Name, usize)
        SerializeTupleVariant serialize_tuple_variant(Name, u32, Name, usize)
        SerializeMap serialize_map(Option<usize>)
        SerializeStruct serialize_struct(Name, usize)
        SerializeStructVariant serialize_struct_variant(Name, u32, Name, usize)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.0 += 1;
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: Name, _: u32, _: Name, value: &T) -> Result {
        value.serialize(self)
    }
}

macro_rules! members {
    ($($kind:ident: $($method:ident($($name:ty)?))*;)*) => {$(
        impl ser::$kind for &mut Counter {
            type Ok = ();
            type Error = std::fmt::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result {
                value.serialize(&mut **self)
            })*

            fn end(self) -> Result {
                Ok(())
            }
        }
    )*};
}

members! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(Name);
    SerializeStructVariant: serialize_field(Name);
}
