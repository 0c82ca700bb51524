mod json;
mod json_model;
mod json_properties;
mod pairs;
#[cfg(feature = "__test")]
mod plain;
