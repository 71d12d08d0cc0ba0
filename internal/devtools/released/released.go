// Package released embeds the protobuf descriptors of each released version, for compatibility
// tests. A member stops if a raft command contains an unknown field, so tests check commands
// against these descriptors.
//
// "make released" regenerates the descriptors from the released commits.
package released

import (
	"embed"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

//go:embed *.binpb
var descriptors embed.FS

// Release is a released build of metasrv.
type Release struct {
	Commit string
	// Version is the highest raft command version that the release supports.
	Version uint32

	files *protoregistry.Files
}

// All returns the releases, oldest first.
func All() []Release { return all() }

// Latest returns the newest release.
func Latest() Release { return all()[len(all())-1] }

var all = sync.OnceValue(func() []Release {
	return []Release{load("e0c9e57", 2), load("254450c", 3), load("04c172bf", 4), load("1e2c449e", 5)}
})

func load(commit string, version uint32) Release {
	set := &descriptorpb.FileDescriptorSet{}
	data, err := descriptors.ReadFile(commit + ".binpb")
	if err == nil {
		err = proto.Unmarshal(data, set)
	}
	if err != nil {
		panic(err)
	}
	files, err := protodesc.NewFiles(set)
	if err != nil {
		panic(err)
	}
	return Release{Commit: commit, Version: version, files: files}
}

// FirstUnknownName returns the name of the first message, field or enum value in m that the release
// doesn't define, or "".
func (r Release) FirstUnknownName(m proto.Message) (name protoreflect.FullName) {
	_ = protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		for _, d := range descriptorsOf(path) {
			if _, err := r.files.FindDescriptorByName(d.FullName()); err != nil {
				name = d.FullName()
				return protorange.Terminate
			}
		}
		return nil
	})
	return name
}

// descriptorsOf returns the message, field and enum value descriptors that the last element of path
// uses.
func descriptorsOf(path protopath.Values) []protoreflect.Descriptor {
	last := path.Index(-1)
	if last.Step.Kind() == protopath.RootStep {
		return []protoreflect.Descriptor{last.Step.MessageDescriptor()}
	}
	field := last.Step.FieldDescriptor()
	if field == nil { // an element of a list or a map
		field = path.Index(-2).Step.FieldDescriptor()
	}
	found := []protoreflect.Descriptor{field}
	if field.FullName() == "metasrv.v1.NodeInfo.abilities" {
		return found // members store unknown abilities, because datanodes may be newer
	}
	if number, is := last.Value.Interface().(protoreflect.EnumNumber); is && field.Enum() != nil {
		if value := field.Enum().Values().ByNumber(number); value != nil {
			found = append(found, value)
		}
	}
	return found
}
