//! Refuses a SQLite file that is mounted without its folder.

use std::{fs, path::Path};

/// Only Linux lists its mounts in the place where this looks.
///
/// # Errors
/// The reason, if the file is a mount point itself. Its write-ahead log then lies on another file system.
pub fn check_mount(path: &Path) -> Result<(), String> {
    let (Ok(path), Ok(mounts)) = (fs::canonicalize(path), fs::read("/proc/self/mountinfo")) else {
        return Ok(());
    };
    if !is_listed(&path.to_string_lossy(), &String::from_utf8_lossy(&mounts)) {
        return Ok(());
    }
    Err(format!(
        "{} is mounted without its folder, so its newest commits, which are in the -wal file beside it, would be \
         lost with the container: mount the folder",
        path.display()
    ))
}

/// The fifth field of each line is the mount point, with four characters in octal.
fn is_listed(path: &str, mounts: &str) -> bool {
    let escaped =
        path.replace('\\', r"\134").replace(' ', r"\040").replace('\t', r"\011").replace('\n', r"\012");
    mounts.lines().any(|line| line.split(' ').nth(4) == Some(&escaped))
}

#[cfg(test)]
mod tests {
    use super::is_listed;

    #[test]
    fn only_a_file_that_is_a_mount_point_itself_is_listed() {
        let mounts = "25 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n\
            31 25 254:0 /volumes/shop /var/lib/shop rw - ext4 /dev/vda rw\n\
            32 25 254:0 /volumes/one.db /my\\040data/shop.db rw shared:1 - ext4 /dev/vda rw\n";
        assert!(is_listed("/my data/shop.db", mounts));
        for other in ["/var/lib/shop/shop.db", "/volumes/one.db", "/my data/shop", r"/my\040data/shop.db"] {
            assert!(!is_listed(other, mounts), "{other}");
        }
    }
}
