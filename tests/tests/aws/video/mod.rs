//! Kinesis Video Streams with boto3, ffmpeg and AWS's Java libraries. The assertions are in `../python/test_video*.py`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::certs::Authority;
use millrace_tests::cluster::Plan;
use millrace_tests::harness::{require, video_jars};
use serde_json::json;

use super::fixture::{Aws, source};
use super::kinesis::{AUTHORIZER, with_keys};

/// The master key file is `master.keys` in the programs' directory.
fn start(nodes: i32, configure: impl FnOnce(Plan, &Path) -> Result<Plan>) -> Result<Aws> {
    require::program("ffmpeg");
    Aws::start(nodes, |plan, dir| {
        let path = dir.join("master.keys");
        fs::write(&path, format!("first={}\n", STANDARD.encode([1; 32])))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        configure(plan.set("aws.video.keys.location", &path.to_string_lossy()), dir)
    })
}

#[test]
fn streams_and_uploads_behave_as_in_aws() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_video", "test_")
}

#[test]
fn clips_playlists_and_images_show_the_frames() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_video_playback", "test_")
}

#[test]
fn commands_work_without_a_key_file() -> Result<()> {
    require::program("ffmpeg");
    let mut aws = Aws::start(1, |plan, _| Ok(plan.set("aws.video.ffmpeg.path", "/missing/ffmpeg")))?;
    aws.python("test_video_cli", "test_")?;
    assert!(aws.cluster.log_texts().contains("is not encrypted; set aws.video.keys.location"));
    Ok(())
}

#[test]
fn fragments_and_sessions_expire() -> Result<()> {
    let mut aws = start(1, |plan, _| Ok(plan.clocks()))?;
    aws.python("test_video_playback", "expiry_before")?;
    aws.cluster.set_clock(1, 2 * 3600)?;
    aws.python("test_video_playback", "expiry_after")
}

#[test]
fn frames_are_encrypted_and_keys_rotate() -> Result<()> {
    require::program("kcat");
    let mut aws = start(1, |plan, _| Ok(plan))?;
    let (mut command, data) = (aws.command(&aws.python), aws.cluster.spec(1).dir.path().to_owned());
    aws.run(
        command
            .env("DATA_DIR", data)
            .arg(source("python/test_support.py"))
            .args(["test_video_security", "encryption_"]),
    )
}

fn with_policies(plan: Plan, dir: &Path) -> Result<Plan> {
    let allow = |action, resource| json!({"Statement": [{"Effect": "Allow", "Action": action, "Resource": resource}]});
    let policies = json!([
        {"UserName": "admin", "PolicyDocument": allow("kinesisvideo:*", "*")},
        {"UserName": "writer", "PolicyDocument": allow("kinesisvideo:PutMedia", "arn:aws:kinesisvideo:*:*:stream/door/*")},
    ]);
    let certificate = Authority::new(dir, "ca").issue_for("broker", &["127.0.0.1"]);
    with_keys(plan.set("ssl.keystore.type", "PEM").set("ssl.keystore.location", &certificate), dir, policies)
}

#[test]
fn policies_decide() -> Result<()> {
    start(1, with_policies)?.python("test_video_security", "policies_")
}

#[test]
fn requests_of_the_c_producer_work_over_both_http_versions() -> Result<()> {
    require::program("curl");
    let mut aws = start(1, with_policies)?;
    let mut command = aws.command(&aws.python);
    command.envs([("AWS_ACCESS_KEY_ID", "admin"), ("AWS_SECRET_ACCESS_KEY", "admin")]);
    aws.run(command.arg(source("python/test_support.py")).args(["test_video_producer", "test_"]))
}

#[test]
fn acls_decide_for_users_without_a_policy() -> Result<()> {
    let secure =
        |plan: Plan| plan.set("authorizer.class.name", AUTHORIZER).set("super.users", "User:ANONYMOUS;IAM:admin");
    start(1, |plan, dir| with_keys(secure(plan), dir, json!([])))?.python("test_video_security", "acls_")
}

#[test]
fn frames_survive_kills() -> Result<()> {
    start(3, |plan, _| Ok(plan))?.python("test_video_cluster", "test_")
}

mod full {
    use super::*;

    #[test]
    fn frames_of_the_java_client_survive_a_kill() -> Result<()> {
        let class_path = format!("{}/*:.", video_jars()?.display());
        let mut aws = start(3, with_policies)?;
        let mut javac = aws.command("javac");
        javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-d", ".", "-cp", &class_path]);
        aws.run(javac.arg(source("video/java/Video.java")))?;
        let mut command = aws.command(&aws.python);
        command.envs([
            ("CLASSPATH", class_path.as_str()),
            ("AWS_ACCESS_KEY_ID", "admin"),
            ("AWS_SECRET_ACCESS_KEY", "admin"),
        ]);
        aws.run(command.arg(source("python/test_support.py")).args(["test_video_cluster", "java_"]))
    }
}
