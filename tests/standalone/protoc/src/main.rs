//! Prints the path of the vendored `protoc` binary.

fn main() {
    let path =
        protoc_bin_vendored::protoc_bin_path().expect("protoc is vendored for this platform");
    println!("{}", path.display());
}
