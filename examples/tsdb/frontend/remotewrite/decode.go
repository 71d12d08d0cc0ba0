package remotewrite

import (
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// These are the protobuf tags that the decoder reads. It skips all others, such as metadata and
// exemplars. Generated code would allocate the whole request before any limit applies.
const (
	tagSeries      = 1<<3 | uint64(protowire.BytesType)
	tagLabel       = 1<<3 | uint64(protowire.BytesType)
	tagSample      = 2<<3 | uint64(protowire.BytesType)
	tagHistogram   = 4<<3 | uint64(protowire.BytesType)
	tagLabelName   = 1<<3 | uint64(protowire.BytesType)
	tagLabelValue  = 2<<3 | uint64(protowire.BytesType)
	tagSampleValue = 1<<3 | uint64(protowire.Fixed64Type)
	tagSampleTime  = 2<<3 | uint64(protowire.VarintType)
)

type label struct{ name, value string }

type sample struct {
	// bits is the value in IEEE 754 format.
	bits   uint64
	unixMs int64
}

// series is a TimeSeries message.
type series struct {
	message []byte
	// labels omits empty values, which mean that the label is absent. It ends when it has more
	// labels than a table has columns.
	labels              []label
	samples, histograms int
}

// decodeRequest calls visit for each series of a WriteRequest message. It reuses the series.
func decodeRequest(message []byte, visit func(*series) error) error {
	s := new(series)
	return eachField(message, func(tag uint64, value []byte) error {
		if tag != tagSeries {
			return nil
		}
		*s = series{message: value, labels: s.labels[:0]}
		if err := eachField(value, s.decodeField); err != nil {
			return err
		}
		return visit(s)
	})
}

func (s *series) decodeField(tag uint64, value []byte) (err error) {
	switch tag {
	case tagSample:
		s.samples++
	case tagHistogram:
		s.histograms++
	case tagLabel:
		var l label
		if err = eachField(value, l.decodeField); l.value != "" && len(s.labels) <= cluster.MaxColumns {
			s.labels = append(s.labels, l)
		}
	}
	return err
}

func (s *series) eachSample(visit func(sample) error) error {
	return eachField(s.message, func(tag uint64, value []byte) error {
		if tag != tagSample {
			return nil
		}
		var decoded sample
		if err := eachField(value, decoded.decodeField); err != nil {
			return err
		}
		return visit(decoded)
	})
}

func (l *label) decodeField(tag uint64, value []byte) error {
	switch tag {
	case tagLabelName:
		l.name = string(value)
	case tagLabelValue:
		l.value = string(value)
	}
	return nil
}

func (s *sample) decodeField(tag uint64, value []byte) error {
	switch tag {
	case tagSampleValue:
		s.bits, _ = protowire.ConsumeFixed64(value)
	case tagSampleTime:
		ms, _ := protowire.ConsumeVarint(value)
		s.unixMs = int64(ms)
	}
	return nil
}

// eachField calls visit for each field of a message. The value is complete, and has no length
// prefix.
func eachField(message []byte, visit func(tag uint64, value []byte) error) error {
	for len(message) > 0 {
		_, kind, end := protowire.ConsumeField(message)
		if end < 0 {
			return ingest.Errorf(http.StatusBadRequest, "the body is not a %s: %s", messageName, protowire.ParseError(end))
		}
		tag, start := protowire.ConsumeVarint(message)
		value := message[start:end]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if err := visit(tag, value); err != nil {
			return err
		}
		message = message[end:]
	}
	return nil
}
