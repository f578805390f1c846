package main

import (
	"io"
	"net"
	"net/url"
	"time"
)

// withLatency returns a URI by which all that clients send reaches the broker so much later.
func withLatency(uri string, latency time.Duration) string {
	address := must(url.Parse(uri))
	broker, listener := address.Host, must(net.Listen("tcp", "127.0.0.1:0"))
	pass := func(to net.Conn, from io.Reader) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			client, server := must(listener.Accept()), must(net.Dial("tcp", broker))
			go pass(server, lateReader{client, latency})
			go pass(client, server)
		}
	}()
	address.Host = listener.Addr().String()
	return address.String()
}

type lateReader struct {
	from    io.Reader
	latency time.Duration
}

func (reader lateReader) Read(into []byte) (int, error) {
	defer time.Sleep(reader.latency)
	return reader.from.Read(into)
}
