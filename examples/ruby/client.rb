# A client that follows the rules of docs/code/write-a-client.md.
require "json"
require "net/http"
require "openssl"
require "securerandom"
require "time"
require_relative "traffic"

class Onced
  class NotStarted < StandardError; end # the work surely did not start, and will not
  class Failed < StandardError          # the work failed for good
    attr_reader :code, :response
    def initialize(code, response = nil) = (super(code); @code, @response = code, response)
  end
  class Refused < StandardError # code says why: idempotency_uncertain, unrecorded, ...
    attr_reader :code, :unknown
    def initialize(code, unknown = false) = (super(code); @code, @unknown = code, unknown)
  end
  class NotReplayable < Refused # the work was done, and its result is missing or redacted
    attr_reader :stored, :redacted
    def initialize(record) = (super("not_replayable"); @stored, @redacted = record["response"], record["redacted"].to_a)
  end
  Answer = Struct.new(:status, :body, :sent)

  SAFE = %r{\A(https://|http://(localhost|127\.0\.0\.1|\[::1\])(:\d+)?\z)} # nobody reads a token on the way
  CONNECTIONS = Connections.new # these two belong to the process, however many clients it has
  RESERVES = Reserves.new

  def initialize(*nodes, token: nil, lineage: nil)
    raise ArgumentError, "a token needs https" if token && !nodes.all?(SAFE)
    @nodes, @token, @lineage, @generation = nodes, token, lineage, 0
  end

  # once runs the block if nobody has run the key before, or else gives what came of it.
  def once(key, operation: "", request: nil, wait: nil, &work)
    attempt, generation = SecureRandom.hex(16), @generation
    ask = { key:, operation:, request:, wait:, attemptId: attempt }.compact
    begin
      claim = reserve(ask, 10)
    rescue Refused => e
      raise unless e.code == "idempotency_attempt_spent" # its answer was lost for long, and nothing ran
      return once(key, operation:, request:, wait:, &work)
    end
    record = claim.body["record"]
    return run(key, claim, &work) if claim.status == 201
    raise Failed.new(record["errorCode"], record["response"]) if record["status"] == "failed"
    raise NotReplayable.new(record) if !record.key?("response") || record["redacted"]&.any?
    record["response"]
  rescue Refused => e
    Thread.new { abandon(key:, attemptId: attempt, generation:) } if e.unknown && e.code == "idempotency_unavailable"
    raise
  rescue JSON::GeneratorError
    raise Refused, "invalid_request"
  end

  private

  # A reserve that gets no place in time was never sent, so there is nothing to abandon.
  def reserve(ask, budget)
    ends = now + budget
    claim = RESERVES.admit(budget - 1, ask.key?(:wait)) { call("reserve", ask, ends - now) }
    claim or raise Refused, "idempotency_unavailable"
  end

  def run(key, claim)
    mine = { key:, token: claim.body["token"] }
    begin # the work starts in the first 80 % of the lease
      claim = call("extend", mine) while now - claim.sent > 0.8 * lease(claim)
    rescue Refused
      call("release", mine) rescue nil
      raise NotStarted, "the lease was over before the work began"
    end
    renewal = Thread.new { renew(mine, claim) }
    value = begin
      yield
    rescue NotStarted
      call("release", mine, 30) rescue nil # held no longer is what a release asks for
      raise
    rescue Failed => e
      settle("fail", mine.merge(errorCode: e.code), e.response)
      raise
    rescue StandardError # nobody knows whether it was done: all are told so, and nobody does it again
      call("doubt", mine, 1) rescue nil
      raise Refused, "idempotency_uncertain"
    ensure
      renewal.kill
    end
    settle("commit", mine, value)
    value
  end

  # The work is a fact: it is recorded without its response if that is too large, or no JSON.
  def settle(op, mine, response)
    call(op, mine.merge(response:), 30)
  rescue JSON::GeneratorError
    settle_without(op, mine)
  rescue Refused => e
    return settle_without(op, mine) if e.code == "request_too_large"
    Thread.new { call("doubt", mine, 30) } if e.unknown
    raise Refused, "unrecorded"
  end

  def settle_without(op, mine) = call(op, mine.merge(responseOmitted: true), 30)

  def renew(mine, claim)
    loop do
      sleep([claim.sent + lease(claim) / 3 - now, 0].max)
      claim = call("extend", mine, claim.sent + lease(claim) - now)
    end
  rescue Refused # it is lost: what the work comes to is recorded if nobody else has the key
  end

  # A claim whose answer never came may have been granted. Nothing ran under it.
  def abandon(attempt)
    return unless call("abandon", attempt, 30).body["outcome"] == "unclaimed"
    sleep(30) # after that, no try of the reserve can arrive
    call("abandon", attempt, 30)
  end

  # call asks one node after the other until one decides. Each try sends the same body, so that an
  # answer that was lost does no harm.
  def call(op, body, budget = 10)
    ends, pause, unknown, strange, later = now + budget, 0.05, false, 0, Hash.new(0)
    loop do
      @nodes.each do |node|
        if now >= later[node]
          begin
            answer = post(node, op, body, [5, (ends - now) / [@nodes.size, 2].min].min, ends)
            return answer if answer.status < 300
            code = answer.body["code"]
            raise Refused, code unless %w[idempotency_unavailable overloaded internal].include?(code)
            unknown ||= answer.body["applied"] != "no"
            later[node] = answer.sent + answer.body["retryAfterMs"].to_i / 1000.0
          rescue Errno::ECONNREFUSED, Net::OpenTimeout, SocketError # nothing was sent
          rescue IOError, SystemCallError, Timeout::Error, JSON::ParserError, Net::HTTPBadResponse, OpenSSL::SSL::SSLError => e
            unknown = true
            later[node] = now + e.message[/\Aretry after (\d+)/, 1].to_i
          end
        end
        @nodes = (@nodes - [node]) + [node] # the one that responds is asked first from then on
      end
      wait = [later.values_at(*@nodes).min - now, 0].max + rand * pause
      raise Refused.new("idempotency_unavailable", unknown) if now + wait >= ends
      sleep(wait)
      pause = [2 * pause, 2].min
    end
  end

  def post(node, op, body, limit, ends)
    uri = URI("#{node}/v1/namespaces/default/#{op}")
    headers = { "Content-Type" => "application/json", "Onced-Timeout" => "#{(limit * 900).ceil}ms" }
    headers["Authorization"] = "Bearer #{@token}" if @token
    headers["Onced-Lineage"] = @lineage if @lineage
    # Until when it is wanted, in the cluster's time: a node that stood still claims nothing for nobody.
    headers["Onced-Deadline"] = (@time + (ends - @heard)).utc.iso8601(3) if @time && op == "reserve"
    sent = now
    text = JSON.generate(body)
    reply = CONNECTIONS.with(uri, limit + body[:wait].to_i) { |http| http.post(uri.path, text, headers) }
    raise IOError, "retry after #{reply["Retry-After"]}" if !reply["Onced-Node"]
    @lineage ||= reply["Onced-Lineage"]
    raise IOError, "this node belongs to another cluster" unless [nil, @lineage].include?(reply["Onced-Lineage"])
    raise IOError, "the cluster was restored, and this node was left behind" if reply["Onced-Generation"].to_i < @generation
    @generation = reply["Onced-Generation"].to_i
    @time, @heard = Time.parse(reply["Onced-Time"]), sent if reply["Onced-Time"]
    answer = Answer.new(reply.code.to_i, JSON.parse(reply.body), sent)
    if answer.status < 300 && op != "abandon" && (answer.body.dig("record", "key") != body[:key] ||
        answer.status == 201 && answer.body["attemptId"] != body[:attemptId])
      raise IOError, "an answer to another call"
    end
    answer
  end

  def lease(answer) = answer.body["leaseRemainingMs"] / 1000.0
  def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
end
