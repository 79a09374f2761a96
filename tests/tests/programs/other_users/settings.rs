//! Root refuses settings, templates, command files and programs that another user can change.

use super::*;

const AGENT: &str = r#"
state = "state"

[[set]]
name = "a"
folder = "set"
prefixes = ["a/"]
file = [{ path = "file", template = "templates/main" }]
check.exec = ["bin/check"]
hook = { exec = ["hook"], attempts = 1 }
"#;

const RENDER: &str = "kvagent render --once --config etc/agent.toml";
const CHECK: &str = "kvagent check --config etc/agent.toml";

impl Setup {
    /// The programs leave a file `NAME.ran`.
    async fn write_agent(&self) {
        self.shell(
            "mkdir -p bin etc/templates
             echo \"{% include 'part' %}\" >etc/templates/main
             echo \"{{ key('a/b') }}\" >etc/templates/part
             for name in check hook; do printf '#!/bin/sh\ntouch %s.ran\n' $name >bin/$name; done
             chmod 755 bin/*",
        )
        .await
        .success();
        fs::write(self.at("etc/agent.toml"), AGENT).unwrap();
    }

    /// With our programs and those in `bin`.
    async fn shell(&self, script: &str) -> ProgramOutput {
        program::run(self.with_programs("sh -ec").arg(script)).await
    }

    /// Like [`Self::shell`], in a container that mounts each of these paths as a volume.
    async fn in_container(&self, volumes: &str, script: &str) -> ProgramOutput {
        let mounts = format!(
            "mount -t tmpfs none /run; for path in {volumes}; do mount --bind $path $path; done"
        );
        let mut command = self.with_programs("unshare --pid --kill-child --mount-proc sh -ec");
        program::run(command.arg(format!("{mounts}; {script}"))).await
    }

    fn with_programs(&self, line: &str) -> Command {
        let mut command = self.command(line);
        let own = [self.at("bin"), binaries::kvd().with_file_name("")];
        let inherited = std::env::var_os("PATH").unwrap();
        let folders = own.into_iter().chain(std::env::split_paths(&inherited));
        command.env("PATH", std::env::join_paths(folders).unwrap());
        command
    }
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn an_agent_of_root_uses_nothing_that_another_user_can_change() {
    let setup = Setup::new().await;
    let _node = setup.start().await;
    setup.write_agent().await;
    let run = "kvagent run --config etc/agent.toml";
    for (change, path, commands) in [
        ("chmod 666", "etc/agent.toml", &[run, RENDER, CHECK][..]),
        ("chown 65534", "etc/agent.toml", &[RENDER]),
        ("chmod 777", "etc", &[RENDER]),
        ("chown 65534", "etc/templates", &[RENDER, CHECK]),
        ("chmod 666", "etc/templates/part", &[RENDER]),
        ("chmod 777", "bin/check", &[RENDER, CHECK]),
        ("chown 65534", "bin/hook", &[RENDER, CHECK]),
    ] {
        let script = format!("rm -rf etc/state etc/set *.ran; {change} {path}");
        setup.shell(&script).await.success();
        for command in commands {
            let only_the_set_fails = *command == RENDER && !"etc/agent.toml".starts_with(path);
            let code = if only_the_set_fails { 1 } else { 2 };
            let ran = setup.shell(command).await;
            ran.fails(code, &["root does not use", path]);
        }
        assert!(!setup.at("hook.ran").exists(), "{path}");
        assert_eq!(setup.at("check.ran").exists(), path == "bin/hook");
        let undo = format!("chown 0 {path}; chmod go-w {path}; {CHECK}");
        setup.shell(&undo).await.success();
    }
    let script = format!("rm -r etc/state etc/set; {RENDER}; test -e hook.ran");
    setup.shell(&script).await.success();
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_service_waits_until_only_root_can_change_its_program() {
    let setup = Setup::new().await;
    let _node = setup.start().await;
    setup.write_agent().await;
    let settings = "state = 'state'\nservice = [{ name = 'shop', exec = ['bin/hook'] }]";
    fs::write(setup.at("etc/agent.toml"), settings).unwrap();
    setup.run("chmod 777 bin/hook").await.success();
    let checked = setup.run(CHECK).await;
    assert_eq!(checked.stderr.matches("root does not use").count(), 1);
    assert_eq!(checked.code, Some(2));

    let mut run = setup.command("kvagent run --config etc/agent.toml");
    let _agent = Process::spawn(run.as_std_mut(), &setup.at("agent.log")).unwrap();
    let limit = Duration::from_secs(60);
    let is_reported = || async {
        let status = setup.run("kvctl -o json service status shop").await;
        status.stdout.contains("root does not use").then_some(())
    };
    wait::until("the cause", limit, is_reported).await.unwrap();
    assert!(!setup.at("hook.ran").exists());
    setup.run("chmod 755 bin/hook").await.success();
    let has_run = || async { setup.at("hook.ran").exists().then_some(()) };
    wait::until("the service", limit, has_run).await.unwrap();
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_node_of_root_uses_nothing_that_another_user_can_change() {
    let setup = Setup::new().await;
    let script = format!(
        "rm -r node; kvd init --dir node --listen {}
         mkdir bin; printf '#!/bin/sh\ntouch %s/ran\n' \"$PWD\" >bin/page; chmod 755 bin/page
         echo \"page.exec = ['$PWD/bin/page']\" >node/alert-commands.toml",
        setup.address
    );
    setup.shell(&script).await.success();
    for path in ["node", "node/node.toml", "node/alert-commands.toml"] {
        let script = format!("chmod o+w {path}; kvd run --dir node");
        let refused = setup.shell(&script).await;
        refused.fails(1, &["root does not use", "every user", path]);
        setup.run(&format!("chmod o-w {path}")).await.success();
    }
    for command in ["init", "dev"] {
        let script = format!("install -d -m 777 open; kvd {command} --dir open");
        setup.shell(&script).await.fails(1, &["root does not use"]);
        assert_eq!(fs::read_dir(setup.at("open")).unwrap().count(), 0);
    }

    let _node = setup.start().await;
    let receiver = "kvctl alert set operators command page";
    setup.run(receiver).await.success();
    for path in ["node/alert-commands.toml", "bin/page"] {
        let script = format!("chmod o+w {path}; rm -f ran; kvctl alert test 2>&1");
        let refused = setup.shell(&script).await;
        assert!(refused.stdout.contains("root does not use"), "{refused:?}");
        assert!(!setup.at("ran").exists());
        let script = format!("chmod o-w {path}; kvctl alert test; test -e ran");
        setup.shell(&script).await.success();
    }
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn root_in_a_container_uses_its_volumes_whatever_their_owners_and_modes_are() {
    let setup = Setup::new().await;
    let _node = setup.start().await;
    setup.write_agent().await;
    // As the files of a user of the host.
    let script = format!("chown -R {USER} bin etc/templates etc/agent.toml");
    setup.shell(&script).await.success();
    let all = "bin etc/templates etc/agent.toml";
    setup.in_container(all, RENDER).await.success();
    assert!(setup.at("hook.ran").exists());
    let in_image = setup.in_container("bin etc/agent.toml", CHECK).await;
    in_image.fails(2, &["root does not use", "etc/templates"]);
    let with_systemd = format!("mkdir -p /run/systemd/system; {CHECK}");
    let machine = setup.in_container(all, &with_systemd).await;
    machine.fails(2, &["root does not use"]);
    setup.run("chmod 1777 etc").await.success();
    let like_tmp = setup.in_container("etc", CHECK).await;
    like_tmp.fails(2, &["root does not use", "agent.toml"]);

    // As with an `fsGroup`.
    setup.run("install -d -m 777 volume").await.success();
    let renew = "kvd operator renew --dir volume";
    let script =
        format!("kvd init --dir volume; chgrp -R {USER} volume; chmod -R g+rw volume; {renew}");
    setup.in_container("volume", &script).await.success();
    setup.run(renew).await.fails(1, &["root does not use"]);
}
