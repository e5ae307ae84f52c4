package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Checks the Kafka release that tools infer from the ApiVersions response.
func (l login) checkVersionGuess() error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	client, err := l.client()
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "suite", "1"
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if guess := kversion.FromApiVersionsResponse(response).VersionGuess(); guess != "v4.4" {
		return fmt.Errorf("guessed %s instead of v4.4", guess)
	}
	return nil
}
