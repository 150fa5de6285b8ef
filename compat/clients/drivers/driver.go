// franz-go's driver for tests/support/drivers.py, which describes the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

var ctx = context.Background()

type client struct {
	id, mode       string
	options        []kgo.Opt
	writer, reader *kgo.Client
	session        *kgo.GroupTransactSession
}

func main() {
	clients := map[string]chan []string{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if clients[words[0]] == nil {
			clients[words[0]] = make(chan []string, 100)
			go (&client{id: words[0]}).run(clients[words[0]])
		}
		clients[words[0]] <- words[1:]
	}
}

func (c *client) run(commands chan []string) {
	for {
		if c.reader != nil && len(commands) == 0 {
			c.poll()
		} else if words := <-commands; words[0] == "send" {
			c.say("answer", c.send(words[1], words[2:]))
		} else {
			c.say("answer", name(c.execute(words[0], words[1:])))
		}
	}
}

func (c *client) execute(command string, words []string) (err error) {
	switch command {
	case "connect":
		c.options = []kgo.Opt{kgo.SeedBrokers(strings.Split(words[0], ",")...), kgo.ClientID(c.id),
			kgo.RecordPartitioner(kgo.ManualPartitioner())}
		if words[1] == "quick" {
			c.options = append(c.options, kgo.MetadataMinAge(200*time.Millisecond), kgo.HeartbeatInterval(300*time.Millisecond),
				kgo.FetchMaxWait(500*time.Millisecond))
		}
	case "create":
		var admin *kadm.Client
		if admin, err = kadm.NewOptClient(c.options...); err == nil {
			defer admin.Close()
			_, err = admin.CreateTopic(ctx, 2, -1, nil, words[0])
		}
	case "producer":
		if words[0] == "plain" {
			c.options = append(c.options, kgo.DisableIdempotentWrite())
		} else if words[0] == "transactional" {
			c.options = append(c.options, kgo.TransactionalID(c.id))
		}
		c.writer, err = kgo.NewClient(c.options...)
	case "begin":
		err = c.writer.BeginTransaction()
	case "end":
		err = c.writer.EndTransaction(ctx, kgo.TryCommit)
	case "consumer":
		err = c.subscribe(words[0], words[1], words[2], words[3])
	case "commit":
		err = c.reader.CommitUncommittedOffsets(ctx)
	case "close":
		for _, open := range []*kgo.Client{c.reader, c.writer} {
			if open != nil {
				open.Close()
			}
		}
		c.reader, c.writer = nil, nil
	default:
		panic(command)
	}
	return err
}

func (c *client) send(topic string, words []string) string {
	records, results := make([]*kgo.Record, len(words)), make([]string, len(words))
	for i, word := range words {
		partition, value, _ := strings.Cut(word, ":")
		number, _ := strconv.Atoi(partition)
		records[i] = &kgo.Record{Topic: topic, Partition: int32(number), Value: []byte(value)}
	}
	errs := map[*kgo.Record]error{}
	for _, result := range c.writer.ProduceSync(ctx, records...) {
		errs[result.Record] = result.Err
	}
	for i, record := range records {
		if results[i] = fmt.Sprint(record.Offset); errs[record] != nil {
			results[i] = name(errs[record])
		}
	}
	return strings.Join(results, " ")
}

func (c *client) subscribe(protocol, group, topic, mode string) (err error) {
	c.mode = mode
	options := append(c.options, kgo.ConsumeTopics(topic))
	if protocol == "share" {
		c.mode = protocol
		acknowledged := func(_ *kgo.Client, results kgo.ShareAckResults) { c.complain(results.Error()) }
		c.reader, err = kgo.NewClient(append(options, kgo.ShareGroup(group), kgo.ShareAckCallback(acknowledged))...)
		return err
	}
	report := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if len(partitions[topic]) > 0 {
				c.say(event, fmt.Sprint(len(partitions[topic])))
			}
		}
	}
	options = append(options, kgo.ConsumerGroup(group), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.OnPartitionsAssigned(report("assigned")), kgo.OnPartitionsLost(report("lost")))
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))
	}
	if mode != "copy" {
		c.reader, err = kgo.NewClient(options...)
	} else if c.session, err = kgo.NewGroupTransactSession(options...); err == nil {
		c.reader = c.session.Client()
	}
	return err
}

func (c *client) poll() {
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	fetches := c.reader.PollFetches(short)
	fetches.EachError(func(_ string, _ int32, err error) {
		if err != context.DeadlineExceeded {
			c.complain(err)
		}
	})
	records := fetches.Records()
	for _, record := range records {
		c.say("record", fmt.Sprintf("%d %d %s", record.Partition, record.Offset, record.Value))
	}
	if len(records) == 0 {
		return
	}
	switch c.mode {
	case "commit":
		c.complain(c.reader.CommitUncommittedOffsets(ctx))
	case "copy":
		c.complain(c.copy(records))
	case "share":
		c.reader.MarkAcks(kgo.AckAccept, records...)
		c.complain(c.reader.FlushAcks(ctx))
	}
}

func (c *client) copy(records []*kgo.Record) error {
	if err := c.session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for _, record := range records {
		copies = append(copies, &kgo.Record{Topic: record.Topic + "-copy", Partition: record.Partition, Value: record.Value})
	}
	failure := c.session.ProduceSync(ctx, copies...).FirstErr()
	committed, err := c.session.End(ctx, failure == nil)
	if !committed {
		c.say("aborted", name(errors.Join(failure, err)))
	}
	return err
}

func (c *client) complain(err error) {
	if err != nil {
		c.say("error", name(err))
	}
}

func (c *client) say(event, text string) {
	fmt.Println(c.id, event, text)
}

func name(err error) string {
	var known *kerr.Error
	if err == nil {
		return "ok"
	} else if errors.As(err, &known) {
		return known.Message
	}
	return strings.ReplaceAll(err.Error(), "\n", " ")
}
