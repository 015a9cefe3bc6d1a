#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    pontoon_balancer::fuzzing::dns_query(bytes);
});
