use clap::error::ErrorKind;

use super::*;

fn arguments(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

fn parse(line: &str) -> Result<clap::ArgMatches, clap::Error> {
    tree().try_get_matches_from(arguments(&format!("oxkeeper {line}")))
}

/// Each command of the tree, as the arguments that name it.
fn commands(command: &clap::Command) -> Vec<String> {
    let inner = command.get_subcommands().flat_map(|inner| {
        let name = inner.get_name();
        commands(inner).into_iter().map(move |rest| format!("{name} {rest}"))
    });
    std::iter::once(String::new()).chain(inner).collect()
}

#[test]
fn the_released_forms_start_a_server() {
    let forms =
        ["", "server", "zoo.cfg", "conf/zoo", "2181 data 2000", "-Da=b", "-Xmx1g -server server zoo", "LICENSE"];
    for line in forms {
        assert!(starts_server(&tree(), &arguments(line)), "{line}");
    }
}

#[test]
fn a_mistyped_command_gets_a_suggestion() {
    for (line, suggestion) in [("docter data", "doctor"), ("sever zoo.cfg", "server"), ("verison", "version")] {
        assert!(!starts_server(&tree(), &arguments(line)), "{line}");
        let error = parse(line).unwrap_err().to_string();
        assert!(error.contains(&format!("'{suggestion}'")), "{error}");
    }
}

#[test]
fn every_command_has_help_and_a_man_page() {
    tree().debug_assert();
    let dir = tempfile::tempdir().unwrap();
    generate::man_pages(dir.path()).unwrap();
    for command in commands(&tree()) {
        let line = format!("{command} --help");
        assert!(!starts_server(&tree(), &arguments(&line)), "{line}");
        assert_eq!(parse(&line).unwrap_err().kind(), ErrorKind::DisplayHelp, "{line}");
        let page = arguments(&format!("oxkeeper {command}")).join("-");
        assert!(dir.path().join(format!("{page}.1")).is_file(), "{page}");
    }
}

#[test]
fn format_json_sets_the_json_flag() {
    let json = |line: &str| {
        let mut matches = &parse(line).unwrap();
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        matches.get_flag("json")
    };
    for command in ["doctor data", "txnlog dump log.1", "bench get", "4lw srvr", "version"] {
        let flags = ["", "--format text", "--format json", "--json"].map(|format| json(&format!("{command} {format}")));
        assert_eq!(flags, [false, false, true, true], "{command}");
    }
}

#[test]
fn every_command_with_a_result_takes_format_json() {
    let without = commands(&tree()).into_iter().filter(|command| {
        let found = command.split_whitespace().fold(tree(), |outer, name| outer.find_subcommand(name).unwrap().clone());
        !found.has_subcommands() && found.get_arguments().all(|arg| arg.get_id() != "format")
    });
    // `server` writes a log, and the others write files of a fixed format.
    assert_eq!(Vec::from_iter(without), ["server ", "sample-config ", "completions ", "man "]);
}

/// The shell parses its own arguments, as zkCli.sh does. If it skipped an option, the value would be its command.
#[test]
fn the_shell_takes_every_option_that_the_tree_declares_for_it() {
    let tree = tree();
    let options = tree.find_subcommand("cli").unwrap().get_arguments().filter(|arg| arg.get_action().takes_values());
    let options = Vec::from_iter(options.filter_map(Arg::get_long));
    assert_eq!(options, ["client-configuration", "auth", "server", "format"]);
    for option in options {
        // The invalid timeout ends the shell before it connects, with another exit code than the missing file.
        let line = format!("-timeout x --{option} json -client-configuration /no/such/file");
        assert_eq!(cli::run(arguments(&line), |_| None), 2, "{option}");
    }
}

#[test]
fn completions_name_commands_and_options() {
    for shell in [generate::Shell::Bash, generate::Shell::Zsh, generate::Shell::Fish] {
        let script = String::from_utf8(generate::completions(shell)).unwrap();
        assert!(["sample-config", "4lw", "log-dir"].iter().all(|name| script.contains(name)), "{shell:?}");
    }
}

#[test]
fn help_and_version_accept_any_arguments() {
    assert!(parse("version a b").is_ok());
    for (line, kept) in [("help me", "help"), ("help txnlog dump x", "help txnlog dump"), ("doctor x", "doctor x")] {
        assert_eq!(without_unknown_topic(&tree(), &arguments(line)), arguments(kept));
    }
}

#[test]
fn options_may_precede_their_command() {
    for (line, expected) in [
        ("session --server a show /b", "session show --server a /b"),
        (
            "session --json --server=a --force expire 1 --admin 1=b:1",
            "session expire --json --server=a --force 1 --admin 1=b:1",
        ),
        ("--server a member --format json list", "member list --server a --format json"),
        ("session --server show", "session --server show"),
        ("session --server", "session --server"),
        ("session --help show", "session --help show"),
        ("-- cli", "-- cli"),
    ] {
        let mut moved = arguments(line);
        put_commands_first(&tree(), &mut moved);
        assert_eq!(moved.join(" "), expected);
        assert!(line == expected || parse(expected).is_ok(), "{line}");
    }
}

#[test]
fn the_main_class_may_follow_the_configuration() {
    for (given, expected) in
        [("server zoo.cfg CLASS", 1), ("2181 data CLASS", 2), ("server 2181 data", 2), ("server CLASS", 1)]
    {
        let line = given.replace("CLASS", "org.apache.zookeeper.server.quorum.QuorumPeerMain");
        let arguments = Vec::from_iter(line.split(' ').map(String::from));
        assert_eq!(super::configuration_arguments(&arguments).len(), expected, "{given}");
    }
}
