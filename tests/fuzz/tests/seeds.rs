//! Checks every target with its seeds and a fixed set of mutations of them. `./x fuzz` goes further.
#![allow(missing_docs, reason = "a test")]

use std::panic::catch_unwind;

use onrush_fuzz::{ALL_TARGETS, find_target};
use rand::{Rng as _, RngExt as _, SeedableRng as _, rngs::StdRng};

const MUTATIONS_PER_SEED: usize = 60;

/// Mutates a seed in up to four places, also by splicing in a part of another.
fn mutate(seed: &[u8], all_seeds: &[Vec<u8>], rng: &mut StdRng) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    for _ in 0..rng.random_range(1..5) {
        let position = rng.random_range(0..=bytes.len());
        match rng.random_range(0..6) {
            0 => bytes.truncate(position),
            1 => bytes.insert(position, rng.random()),
            2 => bytes.iter_mut().skip(position).take(1).for_each(|byte| *byte ^= 1 << (rng.next_u32() % 8)),
            3 => bytes.iter_mut().skip(position).take(1).for_each(|byte| *byte = rng.random()),
            4 => drop(bytes.drain(position..(position + rng.random_range(0..9)).min(bytes.len()))),
            _ => {
                let other = &all_seeds[rng.random_range(0..all_seeds.len())];
                bytes.splice(position.., other[rng.random_range(0..=other.len())..].iter().copied());
            }
        }
    }
    bytes
}

fn check_target(name: &str) {
    let target = find_target(name);
    let seeds = (target.seeds)();
    // A fixed seed makes failures reproducible.
    let mut rng = StdRng::seed_from_u64(7);
    let mutations = seeds
        .iter()
        .flat_map(|seed| (0..MUTATIONS_PER_SEED).map(|_| mutate(seed, &seeds, &mut rng)).collect::<Vec<_>>());
    for input in seeds.iter().cloned().chain(mutations) {
        if let Err(panic) = catch_unwind(|| (target.check)(&input)) {
            let escaped: String = input.escape_ascii().to_string().chars().take(2_000).collect();
            panic!("{name} fails for b\"{escaped}\": {panic:?}");
        }
    }
}

macro_rules! target_tests {
    ($($test:ident $name:literal)*) => {
        $(
            #[test]
            fn $test() {
                check_target($name);
            }
        )*

        #[test]
        fn each_target_has_a_test_and_a_program() {
            let tested = [$($name),*];
            assert_eq!(ALL_TARGETS.map(|target| target.name), tested);
            let crate_dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
            let manifest = std::fs::read_to_string(crate_dir.join("Cargo.toml")).unwrap();
            for name in tested {
                assert!(manifest.contains(&format!("name = \"{name}\"")), "Cargo.toml has no program {name}");
                assert!(crate_dir.join(format!("fuzz_targets/{name}.rs")).is_file(), "{name}");
            }
        }
    };
}

target_tests! {
    catalog_commands_keep_the_catalog_consistent "commands"
    gossip_is_accepted_from_members_only "gossip"
    http_requests_cannot_forge_platform_headers "http"
    lambda_requests_need_a_valid_signature "lambda"
    layers_extract_into_their_own_folder "layers"
    packages_extract_into_their_own_folder "packages"
    redacted_paths_have_no_credential "paths"
    peer_messages_are_decoded_or_refused "peers"
    picture_urls_are_read_or_refused "pictures"
    purges_drop_what_they_name "purges"
    replies_of_programs_are_decoded_or_refused "replies"
    accepted_routes_are_served "routes"
    sites_lead_to_no_other_host "sites"
    websockets_carry_valid_messages "sockets"
    sql_scripts_split_into_statements "sql"
    stored_data_is_decoded_or_refused "stored"
    credentials_need_a_valid_signature "tokens"
}
