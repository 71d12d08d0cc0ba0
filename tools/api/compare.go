package main

import (
	"go/token"
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
)

// api is the exported API of one version of the repository.
type api struct {
	// merged contains the declarations of all packages, under qualified names. apidiff follows
	// aliases only within one package, so merging lets it compare types that moved between
	// packages.
	merged *types.Package
	// grpcTypes is the set of qualified type names that protoc-gen-go-grpc generates.
	grpcTypes map[string]bool
	// restricted is the set of public packages outside of extensibleDirs, by import path.
	restricted map[string]bool
}

// exportPrefix is prepended to each qualified name, because apidiff compares only capitalized
// names.
const exportPrefix = "X·"

// add merges pkg into a. Types of a non-public package are compared only where a public package
// references them. add modifies pkg's objects, so pkg can't be imported afterwards.
func (a *api) add(files *token.FileSet, pkg *types.Package, public bool) {
	for _, name := range pkg.Scope().Names() {
		object := pkg.Scope().Lookup(name)
		qualified := pkg.Path() + "." + name
		switch o := object.(type) {
		case *types.TypeName:
			a.grpcTypes[qualified] = strings.HasSuffix(files.Position(o.Pos()).Filename, "_grpc.pb.go")
			// Move the type into the merged package. Its types.Named points to this TypeName, so
			// overwrite the TypeName in place. Only the types in the scope may have capitalized
			// names, because apidiff looks them up there.
			merged := qualified
			if public && token.IsExported(name) {
				merged = exportPrefix + qualified
			}
			*o = *types.NewTypeName(o.Pos(), a.merged, merged, o.Type())
		case *types.Const:
			object = types.NewConst(o.Pos(), a.merged, exportPrefix+qualified, o.Type(), o.Val())
		case *types.Var:
			object = types.NewVar(o.Pos(), a.merged, exportPrefix+qualified, o.Type())
		case *types.Func:
			object = types.NewFunc(o.Pos(), a.merged, exportPrefix+qualified, o.Signature())
		}
		if public && token.IsExported(name) {
			a.merged.Scope().Insert(object)
		}
	}
}

var (
	// methodPackage matches the package that apidiff prints before the receiver of a method.
	methodPackage = regexp.MustCompile(`^[\w./-]+\.((\(\*)?` + exportPrefix + `)`)
	// addedMethod matches the message for a new method, and captures the interface.
	addedMethod = regexp.MustCompile(`^(\S+)\.\w+: added$`)
)

// incompatibleChanges returns a message for each change that can break a user of the release.
func incompatibleChanges(released, current *api) (messages []string) {
	for _, change := range apidiff.Changes(released.merged, current.merged).Changes {
		message := strings.ReplaceAll(methodPackage.ReplaceAllString(change.Message, "$1"), exportPrefix, "")
		added := addedMethod.FindStringSubmatch(message)
		if change.Compatible || added != nil && current.grpcTypes[added[1]] {
			continue
		}
		messages = append(messages, strings.ReplaceAll(message, "github.com/metasrv/metasrv/", ""))
	}
	return messages
}
