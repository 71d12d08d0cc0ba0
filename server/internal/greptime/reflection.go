package greptime

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionalphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RegisterReflection registers gRPC's reflection services. They also describe the GreptimeDB
// protocol.
func RegisterReflection(g *grpc.Server) {
	options := reflection.ServerOptions{Services: g, DescriptorResolver: &descriptorResolver{files: sync.OnceValues(buildFileDescriptors)}}
	reflectionpb.RegisterServerReflectionServer(g, reflection.NewServerV1(options))
	reflectionalphapb.RegisterServerReflectionServer(g, reflection.NewServer(options))
}

// The protobuf package names of both protocols, and the directories of their .proto files.
var (
	nativePackage, greptimePackage = strings.Trim(nativePrefix, "/."), strings.Trim(MethodPrefix, "/.")
	nativeFolder, greptimeFolder   = protoDirOf(nativePackage), protoDirOf(greptimePackage)
)

func protoDirOf(pkg string) string { return strings.ReplaceAll(pkg, ".", "/") + "/" }

// descriptorResolver resolves protobuf descriptors for gRPC reflection. It builds the GreptimeDB
// descriptors at run time, because that protocol has no generated code.
type descriptorResolver struct {
	files func() (*protoregistry.Files, error)
}

// FindFileByPath implements protodesc.Resolver.
func (d *descriptorResolver) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if !strings.HasPrefix(path, greptimeFolder) {
		return protoregistry.GlobalFiles.FindFileByPath(path)
	}
	files, err := d.files()
	if err != nil {
		return nil, err
	}
	return files.FindFileByPath(path)
}

// FindDescriptorByName implements protodesc.Resolver.
func (d *descriptorResolver) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if !strings.HasPrefix(string(name), greptimePackage+".") {
		return protoregistry.GlobalFiles.FindDescriptorByName(name)
	}
	files, err := d.files()
	if err != nil {
		return nil, err
	}
	return files.FindDescriptorByName(name)
}

// buildFileDescriptors returns the descriptors of the GreptimeDB protocol, which are derived from
// metasrv.v1.
func buildFileDescriptors() (*protoregistry.Files, error) {
	files := &protoregistry.Files{}
	resolver := &descriptorResolver{files: func() (*protoregistry.Files, error) { return files, nil }}
	for _, native := range []protoreflect.FileDescriptor{
		metasrvpb.File_metasrv_v1_heartbeat_proto, metasrvpb.File_metasrv_v1_router_proto,
		metasrvpb.File_metasrv_v1_store_proto, metasrvpb.File_metasrv_v1_lock_proto,
	} {
		if err := registerRenamedFile(files, resolver, native); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// registerRenamedFile copies the native file descriptor, renames it for GreptimeDB, and adds it to
// files. It recursively registers the imports first.
func registerRenamedFile(files *protoregistry.Files, resolver protodesc.Resolver, native protoreflect.FileDescriptor) error {
	file := protodesc.ToFileDescriptorProto(native)
	file.Name = new(toGreptimeName(file.GetName()))
	if _, err := files.FindFileByPath(file.GetName()); err == nil {
		return nil
	}
	for i := range native.Imports().Len() {
		imported := native.Imports().Get(i)
		if imported.Package() != native.Package() || isMethodSpecFile(imported.Path()) {
			continue
		}
		if err := registerRenamedFile(files, resolver, imported.FileDescriptor); err != nil {
			return err
		}
	}
	renameFileDescriptor(file)
	renamed, err := protodesc.NewFile(file, resolver)
	if err != nil {
		return fmt.Errorf("describe %s: %w", file.GetName(), err)
	}
	return files.RegisterFile(renamed)
}

// renameFileDescriptor rewrites file to use the GreptimeDB package name, and removes the services
// and methods that GreptimeDB lacks.
func renameFileDescriptor(file *descriptorpb.FileDescriptorProto) {
	file.Package = new(greptimePackage)
	file.Dependency = slices.DeleteFunc(file.GetDependency(), isMethodSpecFile)
	for i, path := range file.GetDependency() {
		file.Dependency[i] = toGreptimeName(path)
	}
	renameFieldTypes(file.GetMessageType())
	file.Service = slices.DeleteFunc(file.GetService(), func(s *descriptorpb.ServiceDescriptorProto) bool {
		return servedMethods[s.GetName()] == nil
	})
	for _, s := range file.GetService() {
		s.Method = slices.DeleteFunc(s.GetMethod(), func(m *descriptorpb.MethodDescriptorProto) bool {
			return !slices.Contains(servedMethods[s.GetName()], m.GetName())
		})
		for _, m := range s.GetMethod() {
			m.Options = nil
			m.InputType, m.OutputType = new(toGreptimeName(m.GetInputType())), new(toGreptimeName(m.GetOutputType()))
		}
	}
}

// isMethodSpecFile reports whether path is method_spec.proto. That file must not be copied, because
// its extension number would be declared twice.
func isMethodSpecFile(path string) bool {
	return path == metasrvpb.File_metasrv_v1_method_spec_proto.Path()
}

func renameFieldTypes(messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		for _, f := range m.GetField() {
			if f.TypeName != nil {
				f.TypeName = new(toGreptimeName(f.GetTypeName()))
			}
		}
		renameFieldTypes(m.GetNestedType())
	}
}

// toGreptimeName maps a metasrv.v1 file path or type name to its GreptimeDB equivalent. Other names
// are returned unchanged.
func toGreptimeName(name string) string {
	if file, ok := strings.CutPrefix(name, nativeFolder); ok {
		return greptimeFolder + file
	}
	if short, ok := strings.CutPrefix(name, "."+nativePackage+"."); ok {
		return "." + greptimePackage + "." + short
	}
	return name
}
