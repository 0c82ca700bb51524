//! `side-by-side quick|slow [argument of cargo test…]`: runs one part of the tests, several programs at once,
//! since many tests wait for a server or a time-out. Its input is the JSON of `cargo test --no-run`. The slow
//! part also runs the examples in the documentation, with these arguments.
//!
//! It prints the output of each program when it ends, and at last the seconds of each. `RUST_TEST_THREADS`
//! is the number of tests that one program runs at once.

#![expect(clippy::print_stdout, reason = "it reports on the tests")]

mod parts;

use std::{
    env, fs,
    io::{self, BufRead as _, BufReader, pipe},
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::{Mutex, PoisonError},
    thread,
    time::Duration,
};

use idem_test_support::folder_in_memory;
use parts::{Part, Parts};
use serde_json::Value;
use tokio::time::Instant;

const QUICK: &str = "tests/quick.txt";
const PROGRAMS_AT_ONCE: usize = 3;
/// Whatever the number of cores: the connections of the shared Postgres have to suffice.
const TESTS_AT_ONCE: &str = "4";

struct Program {
    name: String,
    command: Command,
}

struct Outcome {
    name: String,
    time: Duration,
    has_passed: bool,
}

fn main() -> io::Result<ExitCode> {
    let part = match env::args().nth(1).as_deref() {
        Some("quick") => Part::Quick,
        Some("slow") => Part::Slow,
        _ => return Err(io::Error::other("usage: side-by-side quick|slow [argument of cargo test…]")),
    };
    let mut programs = select(built()?, part)?;
    if part == Part::Slow {
        let mut examples = Command::new("cargo");
        examples.args(["test", "--doc", "--no-fail-fast"]).args(env::args_os().skip(2));
        programs.push(Program { name: "examples in the documentation".into(), command: examples });
    }

    let (waiting, outcomes) = (Mutex::new(programs), Mutex::new(Vec::new()));
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop();
    thread::scope(|scope| {
        for _ in 0..PROGRAMS_AT_ONCE {
            scope.spawn(|| {
                while let Some(outcome) = next().map(run) {
                    outcomes.lock().unwrap_or_else(PoisonError::into_inner).push(outcome);
                }
            });
        }
    });

    let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
    outcomes.sort_by_key(|it| (!it.has_passed, it.time));
    for Outcome { name, time, has_passed } in &outcomes {
        println!("{:4} s  {:6}  {name}", time.as_secs(), if *has_passed { "ok" } else { "FAILED" });
    }
    Ok(if outcomes.iter().all(|it| it.has_passed) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn select(programs: Vec<Program>, part: Part) -> io::Result<Vec<Program>> {
    let list = fs::read_to_string(QUICK)?;
    let parts = Parts::parse(&list);
    if let Some(name) = parts.quick_programs().find(|name| programs.iter().all(|it| it.name != *name)) {
        return Err(io::Error::other(format!("{QUICK} names `{name}`, but cargo has built no such program")));
    }
    let selected = programs.into_iter().filter_map(|mut program| {
        program.command.args(parts.arguments(&program.name, part)?);
        Some(program)
    });
    Ok(selected.collect())
}

/// The test programs, the largest last. Those take longest, and so should start first.
fn built() -> io::Result<Vec<Program>> {
    let messages = serde_json::Deserializer::from_reader(io::stdin().lock()).into_iter::<Value>();
    let mut programs: Vec<_> = messages.collect::<Result<Vec<_>, _>>()?.iter().filter_map(program).collect();
    programs.sort_by_key(|it| fs::metadata(it.command.get_program()).map_or(0, |file| file.len()));
    Ok(programs)
}

/// The program that a message of cargo announces, if it has tests.
fn program(message: &Value) -> Option<Program> {
    let text = |pointer| message.pointer(pointer).and_then(Value::as_str);
    message.pointer("/profile/test").filter(|is_test| **is_test == true)?;
    let package = Path::new(text("/manifest_path")?).parent()?;
    let source = PathBuf::from(text("/target/src_path")?);
    let name = env::current_dir().ok().and_then(|root| source.strip_prefix(root).ok()).unwrap_or(&source);
    let mut command = Command::new(text("/executable")?);
    command.current_dir(package);
    Some(Program { name: name.display().to_string(), command })
}

fn run(Program { name, command }: Program) -> Outcome {
    let (began, mut output) = (Instant::now(), String::new());
    let has_passed = passes(&name, command, &mut output).unwrap_or_else(|error| {
        output.push_str(&error.to_string());
        false
    });
    println!("== {name}\n{output}");
    Outcome { name, time: began.elapsed(), has_passed }
}

fn passes(name: &str, mut command: Command, output: &mut String) -> io::Result<bool> {
    if env::var_os("RUST_TEST_THREADS").is_none() {
        command.env("RUST_TEST_THREADS", TESTS_AT_ONCE);
    }
    // A killed process loses nothing that the kernel has, so no test needs a disk.
    command.envs(folder_in_memory().map(|folder| ("TMPDIR", folder)));
    let (lines, input) = pipe()?;
    let mut child = command.stdin(Stdio::null()).stdout(input.try_clone()?).stderr(input).spawn()?;
    drop(command); // it holds the other end of the pipe
    for line in BufReader::new(lines).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned() + "\n";
        // A program that hangs never ends, and this line names its test.
        if line.contains("has been running for over") {
            print!("{name}: {line}");
        }
        output.push_str(&line);
    }
    Ok(child.wait()?.success())
}
