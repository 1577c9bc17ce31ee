package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each path has a topic of its name, and a dead-letter topic. The consumers put a reply
// on the topic replies before they commit a message's offset.
const kafkaPartitions, repliesTopic, deadLetterSuffix = 4, "replies", "-dlt"

// kafkaQueue sends orders to the consumers. It never repeats a message, so one that a consumer
// drops stays without a response.
type kafkaQueue struct {
	kafka     *kgo.Client
	consumers []*program
	callers   *callers   // their lock guards sent
	sent      []*message // by their numbers
	stop      func()
}

type message struct {
	order     *order
	sent      time.Time
	response  response // the first
	responded chan struct{}
}

// reply says that a consumer has handled a message.
type reply struct {
	Receipt, Body string
	Replayed      bool
}

// consumerKey returns the key that KafkaCall makes for an order. Group and topic are named like the path.
func consumerKey(o *order) string {
	return strings.Join([]string{"kafka", o.Route.Path, o.Route.Path, o.Customer, o.Key}, ":")
}

// addConsumers creates the topics on the broker of scripts/install/kafka.sh, and adds two consumers.
func (r *rig) addConsumers(ctx context.Context, env []string) error {
	broker := os.Getenv("ONCED_TEST_KAFKA")
	if broker == "" {
		return errors.New("the consumers need a broker: start this program with scripts/chaos.sh path")
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers(broker),
		kgo.ConsumeTopics(repliesTopic, plainPath+deadLetterSuffix, txPath+deadLetterSuffix),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(lease/4), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	r.queue = &kafkaQueue{kafka: kafka, stop: func() {}}

	create := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range []string{plainPath, txPath, plainPath + deadLetterSuffix, txPath + deadLetterSuffix, repliesTopic} {
		create.Topics = append(create.Topics,
			kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: kafkaPartitions, ReplicationFactor: 1})
	}
	if err := awaitSuccess(ctx, "the topics", func(ctx context.Context) error {
		created, err := create.RequestWith(ctx, kafka)
		if err != nil {
			return err
		}
		for _, topic := range created.Topics {
			if err := kerr.ErrorForCode(topic.ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
				return err
			}
		}
		return nil
	}); err != nil {
		return err
	}

	env = append(env, "CLASSPATH="+r.consumer, "KAFKA="+broker, "LEDGER_ADDRESS="+r.programsIn("ledger")[0].links[0].front)
	r.addServerPair(consumerTier, env,
		"java", "-Xmx128m", "-Xss512k", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
		"-Djava.net.preferIPv4Stack=true", "chaospath.Consumer")
	r.queue.consumers = r.programsIn(consumerTier)
	return nil
}

// listen hands replies and dead letters to the callers, until the queue is closed.
func (q *kafkaQueue) listen(c *callers) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	q.callers, c.queue = c, q
	q.stop = func() {
		cancel()
		<-ended
	}
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			q.kafka.PollFetches(ctx).EachRecord(q.receive)
		}
	}()
}

func (q *kafkaQueue) close() {
	q.stop()
	q.kafka.Close()
}

// send sends one message, and waits for its first response.
func (q *kafkaQueue) send(ctx context.Context, o *order, trouble string) response {
	m, number := q.register(o)
	// The copies of an order go to different partitions, so that the consumers compete.
	record := &kgo.Record{Topic: o.Route.Path, Partition: int32((o.Order/2 + number) % kafkaPartitions)}
	record.Value, _ = json.Marshal(o.payment)
	for name, value := range map[string]string{
		"message": strconv.Itoa(number), "customer": o.Customer, "key": o.Key, "trouble": trouble,
	} {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	if err := q.kafka.ProduceSync(ctx, record).FirstErr(); err != nil {
		return response{Problem: err.Error()}
	}
	for _, p := range q.consumers {
		p.calls.Add(1)
	}
	select {
	case <-m.responded:
		return m.response
	case <-ctx.Done():
		return response{Problem: fmt.Sprintf("no answer to message %d", number)}
	}
}

func (q *kafkaQueue) register(o *order) (m *message, number int) {
	m = &message{order: o, sent: time.Now(), responded: make(chan struct{})}
	q.callers.withLock(func() {
		number, q.sent = len(q.sent), append(q.sent, m)
		o.Unheard++
	})
	return m, number
}

// receive takes a reply or a dead letter. A message that Kafka has delivered again has several.
func (q *kafkaQueue) receive(record *kgo.Record) {
	header := map[string]string{}
	for _, h := range record.Headers {
		header[h.Key] = string(h.Value)
	}

	var m *message
	q.callers.withLock(func() {
		if number, err := strconv.Atoi(header["message"]); err == nil && number >= 0 && number < len(q.sent) {
			m = q.sent[number]
		}
	})
	if m == nil {
		return // its message stays unheard
	}

	resp := response{Problem: "a dead letter: " + header["onced-cause"] + ": " + header["onced-detail"], Final: true}
	switch {
	case record.Topic == repliesTopic:
		var r reply
		_ = json.Unmarshal(record.Value, &r) // the judge objects to a missing receipt
		resp = m.order.parseResponse(http.StatusCreated,
			http.Header{"X-Receipt": {r.Receipt}, "Onced-Outcome": {"committed"}}, []byte(r.Body))
		resp.Replayed = r.Replayed
	case header["onced-cause"] == "idempotency_uncertain": // the only good reason for a dead letter
		resp.Status, resp.Problem = http.StatusConflict, header["onced-cause"]
	}

	q.callers.recordResponse(m.order, resp, m.sent)
	select {
	case <-m.responded:
	default:
		q.callers.withLock(func() { m.order.Unheard-- })
		m.response = resp
		close(m.responded)
	}
}
