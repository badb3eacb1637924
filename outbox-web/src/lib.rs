#![doc = include_str!("../README.md")]

// The programs of the manual's page, which stands outside of this package.
#[cfg(doctest)]
#[doc = include_str!("../../outbox/docs/operate/web.md")]
mod manual {}

mod app;
mod around;
mod builder;
mod failure;
mod fields;
mod filter;
mod guard;
mod links;
mod local;
mod operator;
mod pages;
mod reasons;
mod recent;
mod routes;
mod shown;
mod tables;
mod topics;

pub use self::{
    builder::{Builder, builder, router},
    local::Local,
    operator::Operator,
};
