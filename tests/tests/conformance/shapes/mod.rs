//! The shapes of real services: event enums, modules with their own state, and hooks.

mod enums;
mod hooks;
mod modules;
mod warnings;
