package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	// docComment matches a name, and the rest of the first sentence.
	docComment = regexp.MustCompile(`^([A-Z][A-Za-z]*) ([a-z].*?)(?:\. |\.?$)`)
	wordStart  = regexp.MustCompile(`\B[A-Z]`)
)

// nameRoute returns the name and the summary of the i-th route of an RPC. They come from the
// route's comment, or else from the RPC.
func nameRoute(method protoreflect.MethodDescriptor, i int) (name, summary string, _ error) {
	name = string(method.Name())
	comment, err := routeComment(method, i)
	if err != nil {
		return "", "", err
	}
	own, inherited := docComment.FindStringSubmatch(comment), docComment.FindStringSubmatch(commentOf(method))
	switch {
	case own != nil:
		name, summary = own[1], own[2]
	case comment != "":
		return "", "", fmt.Errorf("the comment %q must begin with the name of the route", comment)
	case inherited != nil && inherited[1] == name:
		summary = inherited[2]
	default:
		summary = strings.ToLower(wordStart.ReplaceAllString(name, " $0"))
	}
	return name, strings.ToUpper(summary[:1]) + summary[1:], nil
}

// routeComment returns the comment above a route. It reads the .proto file, because buf passes on
// no comments from within an option.
func routeComment(method protoreflect.MethodDescriptor, i int) (string, error) {
	source, err := os.ReadFile(method.ParentFile().Path())
	if err != nil {
		return "", err
	}
	route := regexp.QuoteMeta(specOf(method).GetHttp()[i])
	match := regexp.MustCompile(`(?m)((?:^ *//.*\n)+) *http: "` + route + `"`).FindSubmatch(source)
	if match == nil {
		return "", nil
	}
	return oneLine(strings.ReplaceAll(string(match[1]), "// ", "")), nil
}

func specOf(method protoreflect.MethodDescriptor) *metasrvpb.MethodSpec {
	option, _ := proto.GetExtension(method.Options(), metasrvpb.E_Spec).(*metasrvpb.MethodSpec)
	return option
}
