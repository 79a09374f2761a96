//! The examples of the manual, and unchanged clients of Vault.

use std::{fs, path::Path, process::Command};

use holdfast_tests::harness::{Process, program::run};

use super::{PASSWORD, Served, prepared};
use crate::{TIMEOUT, until};

/// Saves the example of a language as `file`, and runs `script` in its folder.
async fn example(language: &str, file: &str, script: &str) {
    let (cluster, operator) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let page =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/languages.md"))
            .unwrap();
    let code = page
        .split(&format!("```{language}\n"))
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap();
    assert!(code.lines().count() <= 20, "{code}");
    let code = code
        .replace("127.0.0.1:8200", &served.address)
        .replace("/run/kvagent/", "../");
    served
        .agent
        .write(&format!("example/{file}"), &code)
        .unwrap();
    let mut command = Command::new("sh");
    command.args(["-ec", &format!("exec >output; {script}")]);
    command
        .current_dir(served.agent.join("example"))
        .env("HOME", served.agent.join("example"));
    let mut process = Process::spawn(&mut command, &served.agent.join("example.log")).unwrap();
    let output = || served.agent.read("example/output");
    until("the first lines", || {
        output().contains("vault:v1:") || process.exited().is_some()
    })
    .await;
    operator.ok("put billing/db/pool 30 --type integer").await;
    assert!(
        process.wait(TIMEOUT).unwrap().success(),
        "{}{}",
        output(),
        served.agent.read("example.log")
    );
    let output = output();
    let [read, ciphertext, change] = output.lines().collect::<Vec<_>>()[..] else {
        panic!("{output}")
    };
    assert_eq!([read, change], [&format!("20 {}", PASSWORD.len()), "30"]);
    assert_eq!(
        served.caller("billing").decrypt(ciphertext).await,
        "DE02 1203"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs hvac"]
async fn the_example_in_python_works() {
    example(
        "python",
        "example.py",
        "exec /usr/bin/python3 -u example.py",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Node.js"]
async fn the_example_in_javascript_works() {
    example("javascript", "example.mjs", "exec node example.mjs").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Java and Gson"]
async fn the_example_in_java_works() {
    example(
        "java",
        "Example.java",
        "exec java -cp /usr/share/java/gson.jar Example.java",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs .NET"]
async fn the_example_in_csharp_works() {
    let script = r#"export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
        echo "<Project Sdk='Microsoft.NET.Sdk'><PropertyGroup><OutputType>Exe</OutputType><ImplicitUsings>enable</ImplicitUsings>
            <TargetFramework>net$(dotnet --version | cut -d. -f1).0</TargetFramework><UseAppHost>false</UseAppHost>
            </PropertyGroup></Project>" >example.csproj
        dotnet build --source . --disable-build-servers -o built >&2
        exec dotnet built/example.dll"#;
    example("csharp", "Program.cs", script).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs vault and sops"]
async fn vault_and_sops_work_without_the_leader_and_read_without_servers() {
    let (mut cluster, _) = prepared(3).await;
    let served = Served::on(&cluster, "n1").await;
    let shell = async |script: &str| {
        let mut command = tokio::process::Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(served.agent.join(""))
            .env("HOME", served.agent.join(""));
        command
            .env("VAULT_ADDR", format!("http://{}", served.address))
            .env("VAULT_TOKEN", served.caller("billing").token);
        run(command.env("SOPS_DISABLE_VERSION_CHECK", "1"))
            .await
            .success()
    };
    shell("vault status; vault token lookup; vault kv put secret/billing/api user=ann key=old")
        .await;
    let leader = cluster
        .leader(&cluster.client().await.unwrap())
        .await
        .unwrap();
    cluster.kill(leader);
    shell(
        "vault kv patch secret/billing/api key=new; vault kv metadata get secret/billing/api
         echo 'iban: DE02' >a.yaml; sops encrypt -i --hc-vault-transit $VAULT_ADDR/v1/transit/keys/billing-data a.yaml",
    )
    .await;
    assert!(!served.agent.read("a.yaml").contains("iban: DE02"));
    for _ in 0..2 {
        let read = shell("sops decrypt a.yaml; vault kv get -field=key secret/billing/api").await;
        assert_eq!(read, "iban: DE02\nnew");
        assert!(
            shell("vault kv list secret/billing")
                .await
                .contains("api\ndb")
        );
        cluster.kill_all();
    }
}
