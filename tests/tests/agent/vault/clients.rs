//! The examples of the manual, and unchanged clients of Vault.

use std::{fs, path::Path, process::Command, time::Duration};

use holdfast_tests::harness::{
    Process,
    program::{run, run_for},
};

use super::{PASSWORD, Served, prepared};
use crate::{TIMEOUT, until};

const DOTNET: [&str; 3] = [
    "DOTNET_CLI_TELEMETRY_OPTOUT",
    "DOTNET_NOLOGO",
    "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT",
];
const BUILD_TIMEOUT: Duration = Duration::from_secs(300);

/// Saves the example of a language as `file`, and runs `build` and `script` in its folder.
async fn example(language: &str, file: &str, build: &str, script: &str) {
    let (cluster, operator) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let page = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/other-languages.md"),
    )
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
    let shell = |script: &str| {
        let (mut command, folder) = (Command::new("sh"), served.agent.join("example"));
        command
            .args(["-ec", script])
            .current_dir(&folder)
            .env("HOME", folder)
            .envs(DOTNET.map(|name| (name, "1")));
        command
    };
    run_for(&mut shell(build).into(), BUILD_TIMEOUT)
        .await
        .success();
    let mut command = shell(&format!("exec {script} >output"));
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
    example("python", "example.py", "", "/usr/bin/python3 -u example.py").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Node.js"]
async fn the_example_in_javascript_works() {
    example("javascript", "example.mjs", "", "node example.mjs").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Java and Gson"]
async fn the_example_in_java_works() {
    example(
        "java",
        "Example.java",
        "javac -cp /usr/share/java/gson.jar Example.java",
        "java -cp /usr/share/java/gson.jar:. Example",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs .NET"]
async fn the_example_in_csharp_works() {
    let build = r#"echo "<Project Sdk='Microsoft.NET.Sdk'><PropertyGroup><OutputType>Exe</OutputType><ImplicitUsings>enable</ImplicitUsings>
            <TargetFramework>net$(dotnet --version | cut -d. -f1).0</TargetFramework><UseAppHost>false</UseAppHost>
            <Nullable>enable</Nullable><TreatWarningsAsErrors>true</TreatWarningsAsErrors></PropertyGroup></Project>" >example.csproj
        dotnet build --source . --disable-build-servers -o built"#;
    example("csharp", "Program.cs", build, "dotnet built/example.dll").await;
}

/// Runs `write` with all nodes and after the leader was killed. `read` then prints `expected`, also without any node.
async fn client(write: &str, read: &str, expected: &str) {
    let (mut cluster, _) = prepared(3).await;
    let served = Served::on(&cluster, "n1").await;
    let shell = async |script: &str, value: &str| {
        let mut command = tokio::process::Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(served.agent.join(""));
        command
            .env("HOME", served.agent.join(""))
            .env("VALUE", value)
            .env("VAULT_ADDR", format!("http://{}", served.address))
            .env("VAULT_TOKEN", served.caller("billing").token);
        run(&mut command).await.success()
    };
    shell(write, "old").await;
    let leader = cluster
        .leader(&cluster.client().await.unwrap())
        .await
        .unwrap();
    cluster.kill(leader);
    shell(write, "new").await;
    for _ in 0..2 {
        let output = shell(read, "").await;
        assert!(output.contains(expected), "{output}");
        cluster.kill_all();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs vault"]
async fn the_command_line_of_vault_works_through_outages() {
    let write = "vault status; vault token lookup; vault kv put secret/billing/api key=$VALUE
        vault kv patch secret/billing/api user=ann; vault kv metadata get secret/billing/api";
    let read = "vault kv list secret/billing; vault kv get -field=key secret/billing/api";
    client(write, read, "api\ndb\nnew").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs sops"]
async fn sops_works_through_outages() {
    let write = "echo iban: $VALUE >a.yaml; sops encrypt -i --hc-vault-transit $VAULT_ADDR/v1/transit/keys/billing-data a.yaml
        grep 'iban: ENC' a.yaml";
    client(write, "sops decrypt a.yaml", "iban: new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs hvac"]
async fn hvac_works_through_outages() {
    let python = |code| {
        format!(
            "/usr/bin/python3 -c \"import hvac; kv = hvac.Client('$VAULT_ADDR', '$VAULT_TOKEN').secrets.kv.v2; {code}\""
        )
    };
    let write = python("kv.patch('billing/db', {'user': '$VALUE'})");
    let read = python(
        "print(kv.list_secrets('billing')['data']['keys'], kv.read_secret_version('billing/db')['data']['data']['user'])",
    );
    client(&write, &read, "['db'] new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs node-vault"]
async fn node_vault_works_through_outages() {
    let node = |code| {
        format!(
            "node -e \"const vault = require('node-vault')(), name = 'billing-data'; (async () => {{ {code} }})()\""
        )
    };
    let write = node(
        "const { data } = await vault.encryptData({ name, plaintext: btoa('$VALUE') }); await vault.write('secret/data/billing/api', { data })",
    );
    let read = node(
        "const { ciphertext } = (await vault.read('secret/data/billing/api')).data.data; console.log(atob((await vault.decryptData({ name, ciphertext })).data.plaintext))",
    );
    client(&write, &read, "new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Ansible"]
async fn ansible_works_through_outages() {
    let ansible =
        |module| format!("LC_ALL=C.UTF-8 ansible localhost -m {module} </dev/null 2>&1 | cat");
    let write = ansible(
        r#"community.hashi_vault.vault_kv2_write -a "{\"path\": \"billing/api\", \"data\": {\"key\": \"$VALUE\"}}""#,
    );
    let read = ansible(
        r#"debug -a "msg={{ lookup('community.hashi_vault.hashi_vault', 'secret/data/billing/api:key') }}""#,
    );
    client(&write, &read, r#""msg": "new""#).await;
}
