//! The README's `synod` commands. `store/tutorial.rs` also runs its other clients, on the default ports.

use synod_testkit::shell::{Shell, page};

use crate::up::Up;

#[test]
fn the_commands_of_the_readme_print_what_it_shows() {
    let mut up = Up::start();
    let mut shell = Shell::without_namespaces(&["synod topics consume", "synod tasks status"]);
    shell.run(&format!("export SYNOD_ENDPOINTS={}", up.address("clients")));
    shell.follow_without_clients(&page("README.md"));
}
