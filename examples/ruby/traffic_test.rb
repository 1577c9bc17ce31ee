# Tests the client's rules for a busy cluster. It needs a cluster at ONCED_ENDPOINTS.
require "socket"
require_relative "client"

Thread.abort_on_exception = true
NODE = ENV.fetch("ONCED_ENDPOINTS").split(",").first

# Passes requests on to the node. It first calls its block with the name of the call, and closes the
# connection if that returns :cut.
class Relay
  attr_reader :url, :connections

  def initialize(&before)
    server = TCPServer.new("127.0.0.1", 0)
    @url = "http://127.0.0.1:#{server.addr[1]}"
    @connections = Queue.new
    Thread.new do
      loop do
        socket = server.accept
        @connections << socket
        Thread.new(socket) { |accepted| serve(accepted, before) }
      end
    end
  end

  private

  def serve(socket, before)
    while (head = socket.gets("\r\n\r\n"))
      path = head.split[1]
      body = socket.read(head[/^content-length: (\d+)/i, 1].to_i)
      break if before&.call(File.basename(path)) == :cut
      response = Net::HTTP.post(URI(NODE + path), body, "Content-Type" => "application/json")
      headers = response.each_header.select { |name, _| name.start_with?("onced-") }.map { |pair| "#{pair.join(": ")}\r\n" }
      socket.write("HTTP/1.1 #{response.code} OK\r\n#{headers.join}Content-Length: #{response.body.bytesize}\r\n\r\n", response.body)
    end
    socket.close
  rescue IOError, SystemCallError # a test has closed it
  end
end

# A client whose pauses take no time.
class Hurried < Onced
  attr_reader :slept

  def sleep(seconds)
    return super unless Thread.current == Thread.main # the renewals
    @slept = @slept.to_f + seconds
  end

  def now = super + @slept.to_f
end

def key = SecureRandom.hex(8)

def expect(what, got, want)
  abort "#{what}: got #{got.inspect}, want #{want.inspect}" unless got == want
end

def recorded(key) = Onced.new(NODE).once(key) { "ran again" }

def test_connections_are_kept
  relay = Relay.new
  20.times { Onced.new(relay.url).once(key) { 1 } }
  expect("connections for 20 keys", relay.connections.size, 1)
  Process.wait(fork do
    Onced.new(relay.url).once(key) { 1 }
    exit!(0)
  end)
  expect("connections after a fork", relay.connections.size, 2)
  relay.connections.pop.shutdown
  expect("a call after the node has closed the connection", Onced.new(relay.url).once(key) { 2 }, 2)
end

def test_reserves_are_limited_and_commits_are_not
  held, gate, runs = Queue.new, Queue.new, Queue.new
  relay = Relay.new { |call| (held << call) && gate.pop if call == "reserve" }
  keys = Array.new(20) { key }
  callers = []
  Onced.new(NODE).once(first = key) do
    callers = keys.map { |each| Thread.new { Onced.new(relay.url).once(each) { (runs << each) && each } } }
    waiting = ->(thread) { thread.backtrace.any?(/traffic\.rb.*wait/) }
    Thread.pass until held.size + callers.count(&waiting) >= callers.size
    expect("reserves in progress", held.size, 8)
    "committed while they wait"
  end
  expect("callers that still wait", callers.count(&:alive?), 20)
  gate.close
  expect("results", callers.map(&:value), keys)
  expect("runs", runs.size, 20)
  expect("the first key", recorded(first), "committed while they wait")
end

def test_parked_duplicates_keep_no_new_key_out
  sent = Queue.new
  relay = Relay.new { |call| sent << call }
  duplicates = []
  Onced.new(NODE).once(busy = key) do
    duplicates = Array.new(8) { Thread.new { Onced.new(relay.url).once(busy, wait: "30s") { "ran again" } } }
    8.times { sent.pop }
    Onced.new(NODE).once(key) { "a new key" }
  end
  expect("the duplicates", duplicates.map(&:value).uniq, ["a new key"])
end

def test_a_commit_is_repeated_through_an_outage
  client = nil
  relay = Relay.new { |call| :cut if call == "commit" && client.slept.to_f < 20 }
  client = Hurried.new(relay.url)
  expect("the result", client.once(order = key) { "paid" }, "paid")
  expect("the outage was over 20 s", client.slept >= 20, true)
  expect("the record", recorded(order), "paid")
end

def test_a_result_that_is_no_json_is_committed_without_it
  Onced.new(NODE).once(order = key) { Float::NAN }
  expect("the record", (recorded(order) rescue $!.code), "not_replayable")
end

private_methods.grep(/\Atest_/).sort.each do |name|
  send(name)
  puts "#{name}: ok"
end
