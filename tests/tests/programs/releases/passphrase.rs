//! The folder that `tests/releases/passphrase.txt` has written opens with the same file.

use holdfast_tests::releases::Release;

use super::{ca::replace_ca, shell::Shell};

#[tokio::test]
async fn passphrases_of_earlier_releases_open_their_folders() {
    for archive in Release::all_recorded("passphrase.tar.gz") {
        eprintln!("opening {}", archive.display());
        let mut shell = Shell::new(None, None);
        shell.set("DATA", archive.display());
        shell.succeed("tar -xzf \"$DATA\" --no-same-owner").await;
        shell.succeed("kvd set-address --dir n1 n1=$N1").await;
        replace_ca(&[shell.folder.join("n1")]);
        shell.succeed("mv n1/context admin").await;
        let run = "kvd run --dir n1 --passphrase-fd 3 3< passphrase &";
        shell.run(run).await;
        shell.succeed("retry kvctl secret get password").await;
        let password = shell.succeed("command kvctl -o raw secret get password");
        assert_eq!(password.await.trim_end(), "hunter2");
    }
}
