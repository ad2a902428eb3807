//! Agents publish the digests of their definitions, and compare them across versions.

use coracle_service::Definition;

#[test]
fn a_stored_definition_keeps_its_digest() {
    for (file, digest) in [(UNITS, "0f9f3519"), (FENCED, "5f449648"), (INTERFACES, "579b2f97")] {
        let definition: Definition = toml::from_str(file).unwrap();
        definition.validate().unwrap();
        assert_eq!(definition.digest(), digest, "{file}");
    }
}

const UNITS: &str = r#"
interface = "lo"
resources = [{ unit = "db.service" }, { unit = "web.service" }, { address = "192.0.2.10/24" }]
"#;

const FENCED: &str = r#"
prefer = "a"
failback = "60s"
interface = "lo"
watchdog = "/dev/watchdog"
resources = [{ unit = "srv-web.mount" }, { address = "192.0.2.10/24" }]
"#;

const INTERFACES: &str = r#"
interface = "eth0 eth1"
watchdog = "/dev/watchdog"
resources = [{ address = "192.0.2.9/24" }, { address = "2001:db8::9/64" }]
"#;
