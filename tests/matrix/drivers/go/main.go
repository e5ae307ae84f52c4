// Drives the client that the argument names: franz-go or sarama. The matrix's README describes the protocol.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	commitInterval      = 250 * time.Millisecond
	partitionFetchBytes = 4096
	transactionTimeout  = 10 * time.Minute
)

// client is one producer or one consumer.
type client interface {
	openProducer(metadataAge time.Duration, seeds []string, transactional bool) error
	send(key, value string) error
	begin() error
	sendOffset(offset int64) error
	commit() error
	abort() error
	close()
	consume(ctx context.Context, metadataAge time.Duration, seeds, topics []string) error
}

var libraries = map[string]func(name string) client{
	"franz-go": func(name string) client { return &franzClient{name: name} },
	"sarama":   func(name string) client { return &saramaClient{name: name} },
}

type instance struct {
	client
	ctx   context.Context
	leave context.CancelFunc
}

func (i *instance) execute(command string, arguments []string) error {
	switch command {
	case "idempotent", "transactional":
		return i.openProducer(milliseconds(arguments[0]), strings.Split(arguments[1], ","), command == "transactional")
	case "send":
		return i.send(arguments[0], arguments[1])
	case "begin":
		return i.begin()
	case "offset":
		return i.sendOffset(number(arguments[0]))
	case "commit":
		return i.commit()
	case "abort":
		return i.abort()
	case "close":
		i.close()
		return nil
	case "consume":
		return i.consume(i.ctx, milliseconds(arguments[0]), strings.Split(arguments[1], ","), arguments[2:])
	case "leave":
		i.leave()
		return nil
	}
	return fmt.Errorf("unknown command %s", command)
}

func number(text string) int64 {
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return value
}

func milliseconds(text string) time.Duration {
	return time.Duration(number(text)) * time.Millisecond
}

func report(name, kind, text string) {
	fmt.Println(name, kind, strings.ReplaceAll(text, "\n", " "))
}

func main() {
	instances := map[string]*instance{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		name := words[0]
		if instances[name] == nil {
			ctx, leave := context.WithCancel(context.Background())
			instances[name] = &instance{libraries[os.Args[1]](name), ctx, leave}
		}

		target := instances[name]
		go func() {
			if err := target.execute(words[1], words[2:]); err != nil {
				report(name, "error", err.Error())
			} else {
				report(name, "ok", "")
			}
		}()
	}
}
