//! This package has no code. Its manifest chooses features of dependencies.
