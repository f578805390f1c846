// Watermill: a router with retries, a transactional and a confirming publisher, and dead letters for what is nacked.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	amqp091 "github.com/rabbitmq/amqp091-go"
)

const count = 40

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func numbered(from, to int) (orders []*message.Message) {
	for order := from; order < to; order++ {
		orders = append(orders, message.NewMessage(strconv.Itoa(order), []byte("apples")))
	}
	return orders
}

func main() {
	time.AfterFunc(90*time.Second, func() { log.Fatal("not done after 90 s") })
	uri, run, logger := os.Args[1], watermill.NewShortUUID(), watermill.NopLogger{}
	orders, invoices, dead := "orders-"+run, "invoices-"+run, "dead-"+run

	// Watermill reads only headers that are text, and x-death is not, so the plain client reads the dead letters.
	channel := must(must(amqp091.Dial(uri)).Channel())
	must(channel.QueueDeclare(dead, true, false, false, false, nil))
	deadLetters := must(channel.Consume(dead, "", true, false, false, false, nil))

	config := amqp.NewDurablePubSubConfig(uri, amqp.GenerateQueueNameTopicName)
	config.Queue.Arguments = amqp091.Table{
		"x-dead-letter-exchange":    "",
		"x-dead-letter-routing-key": dead,
		"x-message-ttl":             600_000,
		"x-single-active-consumer":  true,
	}
	config.Consume.NoRequeueOnNack = true
	transactional, confirming := config, config
	transactional.Publish.Transactional = true
	confirming.Publish.ConfirmDelivery = true
	customer := must(amqp.NewPublisher(transactional, logger))
	subscriber := must(amqp.NewSubscriber(config, logger))
	written := must(subscriber.Subscribe(context.Background(), invoices))

	var tried sync.Map
	holding, pastMidway := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() { close(holding); <-pastMidway })
	charge := func(order *message.Message) ([]*message.Message, error) {
		hold()
		if _, again := tried.LoadOrStore(order.UUID, true); !again || order.UUID == "hopeless" {
			return nil, errors.New("the bank does not answer")
		}
		return []*message.Message{message.NewMessage(order.UUID, order.Payload)}, nil
	}
	router := must(message.NewRouter(message.RouterConfig{}, logger))
	router.AddMiddleware(middleware.Retry{MaxRetries: 2, InitialInterval: time.Millisecond}.Middleware)
	router.AddHandler("charge", orders, subscriber, invoices, must(amqp.NewPublisher(confirming, logger)), charge)
	go func() { check(router.Run(context.Background())) }()
	<-router.Running()

	check(customer.Publish(orders, message.NewMessage("hopeless", []byte("plums"))))
	check(customer.Publish(orders, numbered(0, count/2)...))
	<-holding
	// The test may kill a broker now.
	fmt.Println("<midway>")
	bufio.NewScanner(os.Stdin).Scan()
	close(pastMidway)
	check(customer.Publish(orders, numbered(count/2, count)...))

	for seen := map[string]bool{}; len(seen) < count; {
		invoice := <-written
		if string(invoice.Payload) != "apples" {
			log.Fatalf("invoice %s is for %q", invoice.UUID, invoice.Payload)
		}
		seen[invoice.UUID] = true
		invoice.Ack()
	}
	if letter := <-deadLetters; string(letter.Body) != "plums" || letter.Headers["x-first-death-queue"] != orders {
		log.Fatalf("the dead letter is %q with %v", letter.Body, letter.Headers)
	}
	check(router.Close())
	check(customer.Close())
	fmt.Printf("Watermill retried %d orders and dead-lettered one\n", count)
}
