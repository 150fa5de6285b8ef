// Testcontainers for Go, with images of Ottla in the place of those it knows: see tests/test_testcontainers.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/testcontainers/testcontainers-go/modules/redpanda"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type start func(ctx context.Context) (container testcontainers.Container, address string, err error)

var admin = scram.Auth{User: "admin", Pass: "secret"}

func likeKafka(image string) start {
	return func(ctx context.Context) (testcontainers.Container, string, error) {
		container, err := kafka.Run(ctx, image, kafka.WithClusterID("test-cluster"))
		if err != nil {
			return container, "", err
		}
		brokers, err := container.Brokers(ctx)
		return container, brokers[0], err
	}
}

func likeRedpanda(options ...testcontainers.ContainerCustomizer) start {
	return func(ctx context.Context) (testcontainers.Container, string, error) {
		container, err := redpanda.Run(ctx, "docker.redpanda.com/redpandadata/redpanda:v99.9.9", options...)
		if err != nil {
			return container, "", err
		}
		address, err := container.KafkaSeedBroker(ctx)
		return container, address, errors.Join(err, register(ctx, container))
	}
}

func register(ctx context.Context, container *redpanda.Container) error {
	registry, err := container.SchemaRegistryAddress(ctx)
	if err != nil {
		return err
	}
	// A registry without logins ignores the password.
	url := strings.Replace(registry, "//", "//"+admin.User+":"+admin.Pass+"@", 1) + "/subjects/orders-value/versions"
	response, err := http.Post(url, "application/json", strings.NewReader(`{"schema": "\"string\""}`))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New("no schema was registered: " + response.Status)
	}
	return nil
}

func sendAndPoll(ctx context.Context, address string, login ...kgo.Opt) error {
	client, err := kgo.NewClient(append(login, kgo.SeedBrokers(address), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 3, 1, nil, "orders"); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("one")}).FirstErr(); err != nil {
		return err
	}
	fetched := client.PollFetches(ctx)
	if err := fetched.Err(); err != nil {
		return err
	}
	if records := fetched.Records(); len(records) != 1 || string(records[0].Value) != "one" {
		return errors.New("not the record that was sent")
	}
	return nil
}

func try(start start, login ...kgo.Opt) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	container, address, err := start(ctx)
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return 0, err
	}
	took = time.Since(began)
	return took, sendAndPoll(ctx, address, login...)
}

func main() {
	for _, scenario := range []struct {
		name  string
		start start
		login []kgo.Opt
	}{
		{"ottla", likeKafka(os.Getenv("IMAGE")), nil},
		{"confluent-local", likeKafka("confluentinc/confluent-local:99.9.9"), nil},
		{"cp-kafka", likeKafka("confluentinc/cp-kafka:99.9.9"), nil},
		{"redpanda", likeRedpanda(), nil},
		{"redpanda with authentication", likeRedpanda(redpanda.WithEnableSASL(), redpanda.WithEnableKafkaAuthorization(), redpanda.WithAdminAPIAuthentication(),
			redpanda.WithEnableSchemaRegistryHTTPBasicAuth(),
			redpanda.WithSuperusers(admin.User), redpanda.WithNewServiceAccount(admin.User, admin.Pass)), []kgo.Opt{kgo.SASL(admin.AsSha256Mechanism())}},
	} {
		if took, err := try(scenario.start, scenario.login...); err != nil {
			fmt.Println("FAIL", scenario.name, "–", err)
		} else {
			fmt.Println("PASS", scenario.name, "– started within", took.Milliseconds(), "ms")
		}
	}
}
