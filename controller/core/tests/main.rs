//! Tests of the pure core: commands, planner and stored bytes.

mod accounts;
mod archive;
mod backups;
mod base_images;
mod certificates;
mod common;
mod data;
mod destroyed_apps;
mod edge;
mod firewall;
mod git;
mod golden;
mod outages;
mod pools;
mod ports;
mod projects;
mod properties;
mod replica;
mod replication;
mod scenarios;
mod sealing;
mod sleeping;
mod teams;
mod trust;
mod undo;
mod workers;
