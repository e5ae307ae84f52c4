package main

import (
	"context"
	"time"

	"github.com/IBM/sarama"
)

type saramaClient struct {
	name     string
	producer sarama.SyncProducer
}

func (c *saramaClient) openProducer(metadataAge time.Duration, seeds []string, transactional bool) (err error) {
	config := sarama.NewConfig()
	config.ClientID = c.name
	config.Metadata.RefreshFrequency = metadataAge
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	if transactional {
		config.Producer.Transaction.ID = c.name
		config.Producer.Transaction.Timeout = transactionTimeout
	}

	c.producer, err = sarama.NewSyncProducer(seeds, config)
	return err
}

func (c *saramaClient) send(key, value string) error {
	message := sarama.ProducerMessage{Topic: c.name, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)}
	_, _, err := c.producer.SendMessage(&message)
	return err
}

func (c *saramaClient) begin() error { return c.producer.BeginTxn() }

func (c *saramaClient) sendOffset(offset int64) error {
	offsets := map[string][]*sarama.PartitionOffsetMetadata{c.name: {{Partition: 0, Offset: offset}}}
	return c.producer.AddOffsetsToTxn(offsets, c.name)
}

func (c *saramaClient) commit() error { return c.producer.CommitTxn() }

func (c *saramaClient) abort() error { return c.producer.AbortTxn() }

func (c *saramaClient) close() { c.producer.Close() }

func (c *saramaClient) consume(ctx context.Context, metadataAge time.Duration, seeds, topics []string) error {
	config := sarama.NewConfig()
	config.ClientID = c.name
	config.Metadata.RefreshFrequency = metadataAge
	config.Consumer.Fetch.Default = partitionFetchBytes
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	config.Consumer.Offsets.Initial = sarama.OffsetOldest

	group, err := sarama.NewConsumerGroup(seeds, c.name, config)
	if err != nil {
		return err
	}
	defer group.Close()

	// Consume returns at each rebalance.
	for ctx.Err() == nil {
		if err := group.Consume(ctx, topics, c); err != nil {
			report(c.name, "error", err.Error())
		}
	}
	return nil
}

func (c *saramaClient) Setup(sarama.ConsumerGroupSession) error { return nil }

func (c *saramaClient) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *saramaClient) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		report(c.name, "record", string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}
