mod json;
mod json_model;
mod json_properties;
mod pairs;
mod plain;
