# A Rails shop with the defaults of production. The test copies this folder, and adds the files
# that examples/shops/README.md prints.
#
# Usage: ruby shop.rb PORT DATABASE_URL PROVIDER_URL

PORT, ENV["DATABASE_URL"], PROVIDER_URL = ARGV
ENV["RAILS_ENV"] = "production"
$stdout.sync = true

require "net/http"
require "rails"
require "active_record/railtie"
require "action_controller/railtie"
require "rack/handler/puma"

class Forbidden < StandardError; end

class MaintenancePage
  def initialize(app)
    @app = app
  end

  def call(env)
    return @app.call(env) unless File.exist?("#{__dir__}/storage/framework/down")

    [503, { "Content-Type" => "text/html" }, ["<p>Service Unavailable</p>"]]
  end
end

class Shop < Rails::Application
  config.load_defaults 6.1
  config.root = __dir__
  config.eager_load = false
  config.cache_classes = true
  config.secret_key_base = "a secret for tests"
  config.logger = ActiveSupport::TaggedLogging.new(ActiveSupport::Logger.new($stdout))
  config.log_level = :info
  config.action_dispatch.rescue_responses["Forbidden"] = :forbidden # as Pundit advises
  config.middleware.use MaintenancePage
  class_eval File.read("#{__dir__}/config/application.rb")
end
Shop.initialize!

Shop.routes.draw do
  resource :session, only: %i[new create destroy]
  get "login", to: "sessions#new"
  get "logout", to: "sessions#destroy"
  resources(:orders, only: :show) { resources :payments, only: %i[new create] }
end

class User < ActiveRecord::Base
  has_many :orders
end

class Order < ActiveRecord::Base
  validate { errors.add(:base, "is out of stock") if fault == "invalid" }
  before_update do
    User.find(0) if fault == "missing"
    raise Forbidden if fault == "forbidden"
  end

  def to_param = token
end

class Payment
  include ActiveModel::Model
  attr_accessor :order, :card

  validates :card, format: { with: /\Atok_/, message: "has a typo" }

  def charge
    provider = URI(PROVIDER_URL)
    body = { reference: order.token, card: card, amount: 1000 }.to_json
    timeout = order.fault == "timeout" ? 0.1 : 600
    response = Net::HTTP.start(provider.host, provider.port, nil, read_timeout: timeout) do |http|
      http.post("/", body, "Content-Type" => "application/json")
    end
    return :charged if response.code == "200"
    raise "the provider has responded with #{response.code}" unless response.code == "402"

    errors.add(:card, "declined")
    :declined
  end
end

class ApplicationController < ActionController::Base
  before_action :require_login

  private

  def current_user = User.find_by(id: session[:user_id])

  def require_login
    redirect_to login_path unless current_user
  end
end

class SessionsController < ApplicationController
  skip_before_action :require_login

  def new
    render layout: true, inline: <<~ERB
      Please log in
      <%= form_with url: session_path do %><input name="email"><button id="send">Log in</button><% end %>
    ERB
  end

  def create
    session[:user_id] = User.find_by!(email: params[:email]).id
    redirect_to new_order_payment_path(current_user.orders.first), status: :see_other
  end

  # The CSRF token stays valid, so the next form gets as far as the check of the login.
  def destroy
    session.delete(:user_id)
    head :no_content
  end
end

class OrdersController < ApplicationController
  def show
    order = current_user.orders.find_by!(token: params[:id])
    render layout: true, html: order.paid? ? "The order is paid" : "The order is open"
  end
end

Rack::Handler::Puma.run(Shop, Host: "127.0.0.1", Port: PORT)
