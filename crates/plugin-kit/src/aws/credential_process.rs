//! Runs the program that a profile names as `credential_process`.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::aws::credentials::AwsCredentials;

/// Time limit for the program, which may call servers itself.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length in bytes of its output. Credentials have less than 4 kB.
const OUTPUT_MAX: u64 = 64 << 10;
/// Interval of the checks whether a program has ended after it closed its output.
const EXIT_POLL: Duration = Duration::from_millis(5);

/// Returns the credentials that a shell command prints. Errors contain neither the command nor its output, which can
/// have secrets.
pub(crate) async fn credentials(command: String) -> Result<AwsCredentials, String> {
    let ran = tokio::task::spawn_blocking(move || run(&command, TIMEOUT)).await;
    let found = match ran.unwrap_or_else(|error| Err(error.into())) {
        Ok((status, output)) if status.success() => AwsCredentials::from_json(&output),
        Ok((status, _)) => Err(status.to_string()),
        Err(error) => Err(error.to_string()),
    };
    found.map_err(|reason| format!("credential_process failed: {reason}"))
}

/// Returns the exit status and the output of a command. The process is killed after `limit`.
fn run(command: &str, limit: Duration) -> io::Result<(ExitStatus, Vec<u8>)> {
    // Not a pipe, because reading from a pipe has no timeout.
    let (reader, writer) = UnixStream::pair()?;
    let output = OwnedFd::from(writer);
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(output)
        .stderr(Stdio::null())
        .spawn()?;
    let result = finish(&mut child, reader, limit);
    if result.is_err() {
        // These calls fail only if the process has ended.
        let _ = child.kill();
        let _ = child.wait();
    }
    result
}

/// Reads the output of a process and waits for its end.
fn finish(child: &mut Child, reader: UnixStream, limit: Duration) -> io::Result<(ExitStatus, Vec<u8>)> {
    let started = Instant::now();
    let mut output = Vec::new();
    let timed_out = || io::Error::new(io::ErrorKind::TimedOut, format!("no result within {limit:?}"));
    reader.set_read_timeout(Some(limit))?;
    reader.take(OUTPUT_MAX).read_to_end(&mut output).map_err(|_| timed_out())?;
    loop {
        match child.try_wait()? {
            Some(status) => return Ok((status, output)),
            None if started.elapsed() > limit => return Err(timed_out()),
            None => std::thread::sleep(EXIT_POLL),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_output_of_a_successful_program_is_used() {
        let print = r#"echo '{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "s", "SessionToken": "t"}'"#;
        assert_eq!(credentials(print.to_owned()).await.unwrap().session_token.as_deref(), Some("t"));
        let failed = credentials(format!("{print}; exit 3")).await.err();
        assert_eq!(failed.as_deref(), Some("credential_process failed: exit status: 3"));
    }

    #[test]
    fn a_program_that_hangs_is_ended() {
        for command in ["exec sleep 600", "exec sleep 600 >&-"] {
            assert_eq!(run(command, Duration::from_millis(20)).unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
    }
}
