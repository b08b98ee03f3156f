//! The command lines of the commands for operators.
//!
//! | module | what |
//! |---|---|
//! | `args` | the arguments and options of each command |
//! | `values` | how times and rates are read |

pub(super) mod args;
pub(super) mod values;
