// Log-ins with franz-go: tries every row of cases.tsv and prints `franz-go.case<TAB>pass|fail<TAB>detail`.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	deniedTopic = "secret"
	records     = 20
	limit       = 20 * time.Second
)

var dir = os.Getenv("DIR")

// A row of cases.tsv.
type login struct {
	name, outcome, address, protocol, mechanism, user, secret, certificate string
}

func logins() ([]login, error) {
	text, err := os.ReadFile(dir + "/cases.tsv")
	if err != nil {
		return nil, err
	}
	var out []login
	for _, line := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")[1:] {
		c := strings.Split(line, "\t")
		out = append(out, login{c[0], c[1], c[2], c[3], c[4], c[5], c[6], c[7]})
	}
	return out, nil
}

func (l login) client(more ...kgo.Opt) (*kgo.Client, error) {
	options := append(more, kgo.SeedBrokers(l.address))
	if strings.HasSuffix(l.protocol, "SSL") {
		authority, err := os.ReadFile(dir + "/ca.pem")
		if err != nil {
			return nil, err
		}
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(authority)
		if l.certificate != "" {
			own, err := tls.LoadX509KeyPair(l.certificate+".crt", l.certificate+".key")
			if err != nil {
				return nil, err
			}
			config.Certificates = []tls.Certificate{own}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	if l.mechanism != "" {
		options = append(options, kgo.SASL(l.sasl()))
	}
	return kgo.NewClient(options...)
}

func (l login) sasl() sasl.Mechanism {
	switch l.mechanism {
	case "PLAIN":
		return plain.Auth{User: l.user, Pass: l.secret}.AsMechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: l.secret}.AsMechanism()
	case "AWS_MSK_IAM":
		return aws.Auth{AccessKey: l.user, SecretKey: l.secret}.AsManagedStreamingIAMMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: l.user, Pass: l.secret}.AsSha256Mechanism()
	default:
		return scram.Auth{User: l.user, Pass: l.secret}.AsSha512Mechanism()
	}
}

func (l login) produce(ctx context.Context, topic string) error {
	client, err := l.client(kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	defer client.Close()
	var batch []*kgo.Record
	for i := range records {
		batch = append(batch, kgo.StringRecord(fmt.Sprint("record ", i)))
	}
	return client.ProduceSync(ctx, batch...).FirstErr()
}

func (l login) create(ctx context.Context, name string) error {
	client, err := l.client()
	if err != nil {
		return err
	}
	defer client.Close()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, 1
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	answer, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(answer.Topics[0].ErrorCode)
}

func (l login) consume(ctx context.Context, name string) error {
	client, err := l.client(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer client.Close()
	seen := map[string]bool{}
	for len(seen) < records {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("after %d records: %w", len(seen), err)
		}
		fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
	}
	return client.CommitUncommittedOffsets(ctx)
}

func (l login) works(ctx context.Context) error {
	name := l.user + "-franz-go-" + l.name
	for _, step := range []func(context.Context, string) error{l.create, l.produce, l.consume} {
		if err := step(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (l login) ping(ctx context.Context) error {
	client, err := l.client()
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Ping(ctx)
}

func (l login) try() error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var got, wanted error
	switch l.outcome {
	case "works":
		return l.works(ctx)
	case "refused":
		got, wanted = l.ping(ctx), kerr.SaslAuthenticationFailed
		// Why a token is turned down stands in a challenge, which it does not read.
		said := map[string]string{"": "certificate required", "OAUTHBEARER": "unexpected data in oauth response"}[l.mechanism]
		if said != "" && got != nil && strings.Contains(got.Error(), said) {
			return nil
		}
	case "denied":
		got, wanted = l.produce(ctx, deniedTopic), kerr.TopicAuthorizationFailed
	}
	if !errors.Is(got, wanted) {
		return fmt.Errorf("%v instead of %v", got, wanted)
	}
	return nil
}

func main() {
	all, err := logins()
	if err != nil {
		fmt.Printf("franz-go.cases\tfail\t%v\n", err)
	}
	for _, l := range all {
		report(l.name, l.try())
		if l.name == "ssl_certificate" {
			report("version_guess", l.checkVersionGuess())
		}
	}
}

func report(name string, err error) {
	line := "pass\t"
	if err != nil {
		line = "fail\t" + strings.Join(strings.Fields(err.Error()), " ")
	}
	fmt.Printf("franz-go.%s\t%s\n", name, line)
}
