//! The frozen programs, one for each release. `tests/compat/add` appends to this list.

#[path = "deb9a35/api.rs"]
mod release_deb9a35;

#[path = "66552c6/api.rs"]
mod release_66552c6;

#[path = "0d9ddc8/api.rs"]
mod release_0d9ddc8;

#[path = "4d6969b/api.rs"]
mod release_4d6969b;

#[path = "fd8e569f/api.rs"]
mod release_fd8e569f;

#[path = "5dfdcb6c/api.rs"]
mod release_5dfdcb6c;

#[path = "523676c6/api.rs"]
mod release_523676c6;
