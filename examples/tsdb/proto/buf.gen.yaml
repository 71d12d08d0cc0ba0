version: v2
plugins:
  # The generator has the version of the protobuf library in go.mod.
  - local: [go, run, google.golang.org/protobuf/cmd/protoc-gen-go]
    out: .
    opt: paths=source_relative
  - local: [go, tool, -modfile=../../../tools/go.mod, protoc-gen-go-grpc]
    out: .
    opt: paths=source_relative
