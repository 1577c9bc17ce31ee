# What keeps many callers from overloading a cluster: kept connections, and few reserves at a time.
require "net/http"

class Onced
  # Keeps the connections to the nodes. A TLS handshake costs a node several times as much as a call.
  class Connections
    KEEP_IDLE = 50 # seconds; Net::HTTP would open a new connection after 2

    def initialize
      @lock = Mutex.new
      @idle = {}
    end

    # Yields a connection that no other thread uses. It is kept only if the block returns.
    def with(uri, timeout)
      place = [Process.pid, uri.scheme, uri.host, uri.port] # a forked worker must not use its parent's
      http = @lock.synchronize { @idle[place]&.pop } || build(uri)
      http.open_timeout = http.read_timeout = http.write_timeout = timeout
      http.start unless http.started?
      response = yield http
      @lock.synchronize do
        (@idle[place] ||= []).push(http)
        http = nil
      end
      response
    ensure
      http.finish if http&.started?
    end

    private

    def build(uri)
      http = Net::HTTP.new(uri.hostname, uri.port)
      http.use_ssl = uri.scheme == "https"
      http.max_retries = 0
      http.keep_alive_timeout = KEEP_IDLE
      http
    end
  end

  # Limits the reserves that are in progress. Outcomes and renewals never wait here.
  class Reserves
    MOST = 8
    PARKED_AFTER = 1 # seconds; then a reserve with `wait` probably waits for another attempt

    def initialize
      @lock = Mutex.new
      @freed = ConditionVariable.new
      @counts_until = {} # by thread
    end

    # Runs the block as soon as fewer than MOST others run. Returns nil if that takes over `patience` seconds.
    def admit(patience, may_park)
      yield if enter(now + patience, may_park)
    ensure
      @lock.synchronize do
        @counts_until.delete(Thread.current)
        @freed.signal
      end
    end

    private

    def enter(deadline, may_park)
      @lock.synchronize do
        while now < deadline
          @counts_until.delete_if { |thread, ends| ends <= now || !thread.alive? } # a fork ends the other threads
          return @counts_until[Thread.current] = may_park ? now + PARKED_AFTER : deadline if @counts_until.size < MOST
          @freed.wait(@lock, ([deadline, *@counts_until.values].min - now).clamp(0, PARKED_AFTER))
        end
      end
    end

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
