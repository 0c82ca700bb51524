//! The frozen programs, one for each release. `tests/compat/add` appends to this list.
