package replicated

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// tooLarge returns ErrRefused for a read, or ErrResultLost for a write, which has been executed.
func tooLarge(kind *metasrv.Error, bytes, limit int) error {
	if kind == ErrResultLost {
		return kind.With("the write was executed, but its result needs a message of %d bytes, and the limit is %d", bytes, limit)
	}
	return kind.With("the result needs a message of %d bytes, and the limit is %d", bytes, limit)
}

// checkStreamedResult refuses a result that would break its stream, and with it the other writes.
func checkStreamedResult(resp *datanodepb.WriteResponse) error {
	const envelopeBytes = 64
	if bytes := len(resp.GetResult()) + envelopeBytes; bytes > maxMessageBytes {
		return datanode.ToGRPC(tooLarge(ErrResultLost, bytes, maxMessageBytes))
	}
	return nil
}

// explainLargeResult replaces the error with which gRPC refuses a large response. Only the client
// knows the limit, because its DialOptions may change it.
func explainLargeResult(err error, request proto.Message, kind *metasrv.Error) error {
	if status.Code(err) != codes.ResourceExhausted {
		return err
	}
	var bytes, limit int
	_, otherText := fmt.Sscanf(status.Convert(err).Message(), "grpc: received message larger than max (%d vs. %d)", &bytes, &limit)
	if otherText != nil || proto.Size(request) > limit { // a datanode refuses a large request with the same text
		return err
	}
	return datanode.ToGRPC(tooLarge(kind, bytes, limit))
}
