//! What commands say about a prefix with the files of another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use crate::commands::command::check;
use crate::harness::process::Node;
use crate::harness::tools;

/// A user without a name.
const USER: u32 = 54_321;

/// Runs a command as `USER`, and returns its error output. It must fail.
fn refusal(node: &Node, arguments: &str) -> String {
    let original = node.command(arguments);
    // Unlike `Command::uid`, setpriv can start a program in a folder that only root can enter.
    let mut command = std::process::Command::new("setpriv");
    command.args([&format!("--reuid={USER}"), &format!("--regid={USER}"), "--clear-groups"]);
    command.arg(original.get_program()).args(original.get_args()).current_dir("/");
    let output = command.envs(original.get_envs().filter_map(|(name, value)| Some((name, value?)))).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{arguments}: {text}");
    text
}

mod privileged {
    use super::*;

    #[test]
    fn errors_name_the_owner_the_user_and_the_way_out() {
        let mut node = Node::new([("database", "embedded")]);
        let prefix = node.prefix().to_owned();
        assert_eq!(fs::metadata(&prefix).unwrap().uid(), 0, "this test needs root");
        tools::require(&["setpriv"]);
        let names = |node: &Node, arguments: &str, file: &Path, way_out: &str| {
            let (text, file) = (refusal(node, arguments), file.display());
            let sentence =
                format!("{file} belongs to user 0 (root), but tidegate runs as user {USER}: run '{way_out}' as root");
            assert!(text.split("Error: ").nth(1).is_some_and(|error| error.contains(&sentence)), "{arguments}: {text}");
        };
        let chown_all = format!("chown -R {USER} {}", prefix.display());

        fs::set_permissions(&prefix, Permissions::from_mode(0o700)).unwrap();
        for arguments in ["start", "health", "stop", "reload", "config db_export -"] {
            names(&node, arguments, &prefix, &chown_all);
        }
        fs::set_permissions(&prefix, Permissions::from_mode(0o755)).unwrap();
        names(&node, "start", &prefix, &chown_all);
        let inner = prefix.join("inner").display().to_string();
        names(&node, &format!("prepare -p {inner}"), &prefix, &format!("install -d -o {USER} {inner}"));

        let checked = refusal(&node, &format!("check --strict -p {inner}"));
        assert!(checked.contains(&format!("install -d -o {USER} {inner}")), "{checked}");

        chown(&prefix, Some(USER), None).unwrap();
        let file = prefix.join("kong.yml");
        fs::write(&file, "_format_version: '3.0'").unwrap();
        let warning = format!("tidegate runs as root, but the prefix {} belongs to user {USER}", prefix.display());
        check(&node, "config db_import kong.yml", 0, "import successful", &warning);
        fs::remove_file(file).unwrap();
        for arguments in ["start", "config db_export -"] {
            names(&node, arguments, &prefix.join("tidegate.redb"), &chown_all);
        }
        node.start();
        node.wait_for_log(&warning);
    }
}
