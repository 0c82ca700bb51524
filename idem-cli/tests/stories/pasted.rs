//! The commands that `idem show` suggests, pasted into a real shell.

use super::*;

const NAMES: [&str; 13] = [
    "pay 1",
    "pay O'Brien",
    "pay-$(touch ran)",
    "`touch ran`; * ~ !1 \\",
    "sku",
    "sku=7",
    "\"sku=7\"",
    "--yes",
    " padded ",
    "two\n  idem lines\r\t",
    "\u{1b}[2J\u{9b}\u{7f}",
    "\u{202e}Zoë 支付",
    "EFFECT",
];

impl World {
    async fn suggested(&self, key: &str) -> Vec<String> {
        let shown = self.idem(&["show", key, "--schema", "public", "--longest-call", "90s"]).await.text;
        let lines = shown.replace("\\\n", "\0");
        lines
            .lines()
            .filter(|line| line.starts_with("  idem "))
            .map(|line| line.replace('\0', "\\\n"))
            .collect()
    }

    async fn paste(&self, shell: &str, line: &str) -> bool {
        let folder = Path::new(env!("CARGO_BIN_EXE_idem")).parent().expect("a folder");
        let mut command = Command::new(shell);
        command.args(["-c", line]).current_dir(self.folder.path()).stdin(Stdio::null());
        command.env("PATH", format!("{}:{}", folder.display(), env::var("PATH").expect("a path")));
        command.env("DATABASE_URL", self.database.url()).env("USER", "anna").env("REASON", "it's listed");
        let output = command.output().await.expect("a shell");
        println!("{line}\n{output:?}");
        assert_eq!(fs::read_dir(self.folder.path()).expect("a folder").count(), 0, "the shell made a file");
        output.status.success()
    }
}

#[tokio::test]
async fn findings_work_as_printed_for_any_name() {
    let world = World::new().await;
    for (shell, names) in [("sh", &NAMES[..]), ("bash", &NAMES[..]), ("sh", &NAMES[2..3])] {
        let work = async move |mut op: Operation| {
            let all_called = &tokio::sync::Barrier::new(names.len());
            let items: Vec<_> = names.iter().map(|name| ((*name).to_owned(), ())).collect();
            let lost = |(), _| async move {
                all_called.wait().await;
                Err(std::io::Error::other("lost").into())
            };
            let results: Vec<String> = op.effects(items, Effect::at_most_once(), names.len(), lost).await?;
            Ok(StoredResponse::new(201, results.join(","))?)
        };
        let key = format!("{shell}-{}", names.len());
        world.run(&key, work).await;
        let [happened, not_done] = &world.suggested(&key).await[..] else { panic!("two commands") };
        assert!(happened.contains("--schema=public --longest-call='1m 30s'"), "{happened}");
        assert!(world.paste(shell, &format!("{not_done} --dry-run")).await);
        assert!(!world.paste(shell, &format!("{happened} --yes")).await, "a blank is no result");
        let set: Vec<_> =
            (1..=names.len()).map(|number| format!("RESULT_{number}='7={number}$(x)'")).collect();
        assert!(world.paste(shell, &format!("RESULT='7=1$(x)' {}; {happened} --yes", set.join(" "))).await);
        let results: Vec<_> = (1..=names.len()).map(|number| format!("7={number}$(x)")).collect();
        assert_eq!(world.run(&key, work).await, Some(results.join(",")));
    }
}

#[tokio::test]
async fn an_answer_works_as_printed() {
    let world = World::new().await;
    let work = async |mut op: Operation| {
        op.at_most_once().await?;
        StoredResponse::json(503, "lost")
    };
    world.run("whole", work).await;
    let [answer, not_done] = &world.suggested("whole").await[..] else { panic!("two commands") };
    assert!(world.paste("sh", &format!("{not_done} --dry-run")).await);
    assert!(world.paste("sh", &format!("STATUS=201 BODY='[1, 2]'; {answer} --yes")).await);
    assert_eq!(world.run("whole", work).await.as_deref(), Some("[1, 2]"));
}

#[tokio::test]
async fn a_command_of_the_demo_works_as_printed() {
    let world = World::new().await;
    let shown = world.idem(&["--demo", "show", "order-1041"]).await.text;
    let line = shown.lines().find(|line| line.contains("--not-done")).expect("a command");
    assert!(world.paste("sh", &format!("{line} --yes")).await);
}
