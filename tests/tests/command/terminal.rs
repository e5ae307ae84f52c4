//! Runs a program in a pseudo-terminal.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_tests::harness::proc::wait_for;
use rustix::pty::{OpenptFlags, grantpt, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

const TIMEOUT: Duration = Duration::from_secs(30);

pub const CTRL_C: &str = "\x03";

/// Runs a program in a terminal of `columns` columns. `dialog` holds prompts and the keys to type when each appears.
/// Leading entries with an empty prompt are typed before the program starts. Returns the exit code and all screen
/// output.
pub fn run(command: &Command, columns: u16, dialog: &[(&str, &str)]) -> anyhow::Result<(i32, String)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let ours = openpt(flags)?;
    grantpt(&ours)?;
    unlockpt(&ours)?;
    tcsetwinsize(&ours, Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })?;
    let theirs = ioctl_tiocgptpeer(&ours, flags)?;
    // Make it the controlling terminal, so that Ctrl-C sends SIGINT.
    let mut attached = Command::new("setsid");
    attached.args(["--ctty", "--wait"]).arg(command.get_program()).args(command.get_args()).env_clear();
    attached.envs(command.get_envs().filter_map(|(key, value)| Some((key, value?))));
    attached.current_dir(command.get_current_dir().unwrap_or(Path::new("/")));
    attached.env("TERM", "xterm").stdin(theirs.try_clone()?).stdout(theirs.try_clone()?).stderr(theirs);
    let early = dialog.iter().take_while(|(prompt, _)| prompt.is_empty());
    for (_, keys) in early.clone() {
        rustix::io::write(&ours, keys.as_bytes())?;
    }
    let mut child = attached.spawn()?;
    // Reads end only once every handle to the terminal's other side is closed.
    drop(attached);
    let screen = Arc::new(Mutex::new(Vec::new()));
    let (mut shown, seen) = (File::from(ours.try_clone()?), screen.clone());
    let watching = std::thread::spawn(move || {
        let mut some = [0; 4096];
        while let Ok(count @ 1..) = shown.read(&mut some) {
            seen.lock().unwrap().extend_from_slice(&some[..count]);
        }
    });
    let text = || String::from_utf8_lossy(&screen.lock().unwrap()).into_owned();
    for (prompt, keys) in &dialog[early.count()..] {
        wait_for(prompt, TIMEOUT, || Ok(text().contains(prompt).then_some(())))?;
        rustix::io::write(&ours, keys.as_bytes())?;
    }
    let done = wait_for("the program to exit", TIMEOUT, || Ok(child.try_wait()?))?;
    watching.join().unwrap();
    Ok((done.code().unwrap_or(-1), text()))
}
