//! Creates and removes the page's Unix socket. Without a secret, the socket's file permissions are what authenticates the proxy.

use std::{
    fs::{self, Permissions},
    io::{self, ErrorKind},
    os::unix::{
        fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _},
        net::SocketAddr,
    },
    path::{Path, PathBuf},
};

use tokio::net::{UnixListener, UnixSocket, UnixStream};
use uuid::Uuid;

/// The maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1024;

pub(super) struct Socket {
    pub(super) path: PathBuf,
    pub(super) mode: u32,
}

/// Removes the socket's file when dropped, unless another process has replaced the file.
pub(super) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Socket {
    pub(super) async fn bind(&self) -> io::Result<(UnixListener, SocketFile)> {
        self.check_path()?;
        if self.is_stale().await? {
            fs::remove_file(&self.path)?;
        }
        let socket = UnixSocket::new_stream()?;
        socket.bind(&self.path)?;
        let file = SocketFile {
            path: self.path.clone(),
            inode: fs::symlink_metadata(&self.path)?.ino(),
        };
        // Nobody can connect before `listen`, so the umask never decides who gets in.
        fs::set_permissions(&self.path, Permissions::from_mode(self.mode))?;
        Ok((socket.listen(BACKLOG)?, file))
    }

    /// Makes the checks of [`bind`](Self::bind), but leaves the socket's path alone.
    pub(super) async fn check(&self) -> io::Result<()> {
        self.check_path()?;
        let probe = self
            .path
            .with_file_name(format!(".outbox-{}", Uuid::now_v7()));
        fs::File::create_new(&probe)?;
        fs::remove_file(probe)?;
        self.is_stale().await.map(drop)
    }

    fn check_path(&self) -> io::Result<()> {
        if self.path.file_name().is_none() || self.path.to_string_lossy().ends_with('/') {
            return Err(io::Error::other("the path has no file name"));
        }
        SocketAddr::from_pathname(&self.path)
            .map_err(|_| io::Error::other("the path is too long for a socket, or invalid"))?;
        let directory = Path::new(".").join(&self.path).with_file_name("");
        // The sticky bit does not help: another user could take the path while the page is down, and receive the proxy's requests.
        if fs::metadata(directory)?.mode() & 0o002 != 0 {
            return Err(io::Error::other(
                "every user can write to its directory, and could take over the path",
            ));
        }
        Ok(())
    }

    /// Whether the path has a socket on which nothing listens, as after a crash. Anything else at the path is an error.
    async fn is_stale(&self) -> io::Result<bool> {
        let found = match fs::symlink_metadata(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            found => found?,
        };
        if !found.file_type().is_socket() {
            return Err(io::Error::other("the path exists and is not a socket"));
        }
        match UnixStream::connect(&self.path).await {
            Ok(_) => Err(io::Error::new(
                ErrorKind::AddrInUse,
                "another process is listening there",
            )),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(true),
            Err(error) => Err(error),
        }
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            // If this fails, the next start finds a stale socket and removes it.
            let _ = fs::remove_file(&self.path);
        }
    }
}
