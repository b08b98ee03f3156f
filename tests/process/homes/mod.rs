//! Users with a fixed home: the user map, home records, standbys and migrations.

pub mod fixed_homes;
mod halves;
pub mod home_records;
pub mod lost_tier;
pub mod map_safety;
pub mod migration;
pub mod new_names;
pub mod pairs;
pub mod socketmap;
pub mod suspension_reasons;
pub mod user_map;
