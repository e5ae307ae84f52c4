package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// franz-go does not adopt a recreated topic by itself. Its documentation tells applications to purge the topic.
type franzClient struct {
	name     string
	producer *kgo.Client
}

func newFranz(metadataAge time.Duration, seeds []string, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options,
		kgo.SeedBrokers(seeds...),
		kgo.MetadataMaxAge(metadataAge),
		// With the default of 5 s, a consumer takes over 10 s to report a recreated topic.
		kgo.MetadataMinAge(250*time.Millisecond),
	)...)
}

func (c *franzClient) openProducer(metadataAge time.Duration, seeds []string, transactional bool) (err error) {
	options := []kgo.Opt{kgo.ClientID(c.name), kgo.DefaultProduceTopic(c.name), kgo.AllowAutoTopicCreation()}
	if transactional {
		options = append(options, kgo.TransactionalID(c.name), kgo.TransactionTimeout(transactionTimeout))
	}
	c.producer, err = newFranz(metadataAge, seeds, options...)
	return err
}

func (c *franzClient) send(key, value string) error {
	err := c.producer.ProduceSync(context.Background(), kgo.KeyStringRecord(key, value)).FirstErr()
	if errors.Is(err, kerr.UnknownTopicID) {
		c.producer.PurgeTopicsFromClient(c.name)
	}
	return err
}

func (c *franzClient) begin() error { return c.producer.BeginTransaction() }

func (c *franzClient) sendOffset(int64) error { return errors.ErrUnsupported }

func (c *franzClient) commit() error {
	return c.producer.EndTransaction(context.Background(), kgo.TryCommit)
}

func (c *franzClient) abort() error {
	return c.producer.EndTransaction(context.Background(), kgo.TryAbort)
}

func (c *franzClient) close() { c.producer.Close() }

func (c *franzClient) consume(ctx context.Context, metadataAge time.Duration, seeds, topics []string) error {
	consumer, err := newFranz(metadataAge, seeds,
		kgo.ClientID(c.name),
		kgo.ConsumerGroup(c.name),
		kgo.ConsumeTopics(topics...),
		kgo.AutoCommitInterval(commitInterval),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxPartitionBytes(partitionFetchBytes),
		kgo.FetchMaxWait(500*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer consumer.Close()

	for ctx.Err() == nil {
		fetches := consumer.PollFetches(ctx)
		fetches.EachError(func(topic string, _ int32, err error) {
			report(c.name, "error", err.Error())
			if errors.Is(err, kerr.UnknownTopicID) {
				consumer.PurgeTopicsFromClient(topic)
				consumer.AddConsumeTopics(topic)
			}
		})
		fetches.EachRecord(func(record *kgo.Record) { report(c.name, "record", string(record.Value)) })
	}
	return nil
}
