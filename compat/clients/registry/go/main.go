// Confluent's serializers for Go. tests/test_schema_registry.py describes the arguments, jobs and answers.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/rest"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/jhump/protoreflect/desc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Job struct {
	Format, Topic    string
	Latest, InHeader bool
	Value            json.RawMessage
	Data, Header     []byte
}

type Money struct {
	Currency string `avro:"currency" json:"currency"`
	Cents    int32  `avro:"cents" json:"cents"`
}

type Order struct {
	Note  string `avro:"note" json:"note"`
	Total Money  `avro:"total" json:"total"`
}

// ProtoOrder takes the place of generated code.
type ProtoOrder struct{ *dynamicpb.Message }

func (o *ProtoOrder) GetMessageDescriptor() *desc.MessageDescriptor { return descriptor }
func (o *ProtoOrder) MarshalJSON() ([]byte, error)                  { return protojson.Marshal(o) }
func (o *ProtoOrder) UnmarshalJSON(text []byte) error               { return protojson.Unmarshal(text, o) }

var descriptor *desc.MessageDescriptor

func main() {
	var files descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile(os.Args[2]+"/descriptors")), &files))
	descriptor = must(desc.CreateFileDescriptorFromSet(&files)).FindMessage("shop.Order")
	var jobs []Job
	check(json.NewDecoder(os.Stdin).Decode(&jobs))
	for _, job := range jobs {
		fmt.Println(string(must(json.Marshal(answer(job)))))
	}
}

func answer(job Job) any {
	var value any = &Order{}
	if job.Format == "PROTOBUF" {
		value = &ProtoOrder{dynamicpb.NewMessage(descriptor.UnwrapMessage())}
	}
	do := write
	if job.Data != nil {
		do = read
	}
	result, err := do(must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1]))), job, value)
	if err == nil {
		return result
	}
	// This client reports only the error code, whose first three digits are the status.
	refusal := &rest.Error{}
	errors.As(err, &refusal)
	return map[string]any{"error": err.Error(), "status": refusal.Code / 100}
}

func write(client schemaregistry.Client, job Job, value any) (any, error) {
	config := *serde.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion = !job.Latest, job.Latest
	placeID := serde.PrefixSchemaIDSerializer
	if job.InHeader {
		placeID = serde.HeaderSchemaIDSerializer
	}
	var serializer serde.Serializer
	switch job.Format {
	case "AVRO":
		s := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config}))
		serializer, s.SchemaIDSerializer = s, placeID
	case "PROTOBUF":
		s := must(protobuf.NewSerializer(client, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: config}))
		serializer, s.SchemaIDSerializer = s, placeID
	case "JSON":
		validating := &jsonschema.SerializerConfig{SerializerConfig: config, EnableValidation: true}
		s := must(jsonschema.NewSerializer(client, serde.ValueSerde, validating))
		serializer, s.SchemaIDSerializer = s, placeID
	}
	check(json.Unmarshal(job.Value, value))
	headers, data, err := serializer.SerializeWithHeaders(job.Topic, value)
	record := map[string][]byte{"data": data}
	if len(headers) > 0 {
		record["header"] = headers[0].Value
	}
	return record, err
}

func read(client schemaregistry.Client, job Job, value any) (any, error) {
	var deserializer serde.Deserializer
	switch job.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "PROTOBUF":
		deserializer = must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	case "JSON":
		validating := jsonschema.NewDeserializerConfig()
		validating.EnableValidation = true
		deserializer = must(jsonschema.NewDeserializer(client, serde.ValueSerde, validating))
	}
	var headers []kafka.Header
	if len(job.Header) > 0 {
		headers = []kafka.Header{{Key: "__value_schema_id", Value: job.Header}}
	}
	return value, deserializer.DeserializeWithHeadersInto(job.Topic, headers, job.Data, value)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
