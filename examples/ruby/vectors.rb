# Runs the client through the test cases. Its argument is the URL that `go run ./clients/vectors` prints.
require_relative "client"

def ask(url, body = nil)
  answer = body ? Net::HTTP.post(URI(url), JSON.generate(body)) : Net::HTTP.get_response(URI(url))
  JSON.parse(answer.body)
end

ask("#{ARGV[0]}/cases").each do |c|
  value = Onced.new(*c["endpoints"], token: c["token"]).once(
    c["key"], operation: c["operation"], request: JSON.parse(c["request"]), wait: c["wait"]
  ) do
    does = ask(c["run"])
    raise Onced::NotStarted if does["raises"] == "NotStarted"
    raise Onced::Failed.new(does["code"], does["response"]) if does["raises"] == "Failed"
    raise "broke" if does["raises"]
    does["returns"]
  end
  result = { value: }
rescue Onced::Failed => e
  result = { failed: e.code, response: e.response }
rescue Onced::NotStarted
  result = { error: "not_started" }
rescue Onced::Refused => e
  result = { error: e.code }
rescue JSON::ParserError # the request is none, and Ruby says so first
  result = { error: "invalid_request" }
ensure
  wrong = ask(c["result"], result)
  puts "#{c["name"]}: #{wrong.join("; ")}" unless wrong.empty?
end
wrong = ask("#{ARGV[0]}/verdict")
abort wrong.join("\n") unless wrong.empty?
