<?php
// A Laravel shop with the middleware of a new application. The test copies the folder above, and
// adds the files that examples/shops/README.md prints.
//
// Usage: DATABASE_URL=... PROVIDER_URL=... php -S ADDRESS -t public

declare(strict_types=1);

use Illuminate\Contracts;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Database\Eloquent\Relations\HasMany;
use Illuminate\Foundation;
use Illuminate\Http\Request;
use Illuminate\Validation\ValidationException;

require 'Illuminate/autoload.php';

class User extends Foundation\Auth\User
{
    public function orders(): HasMany
    {
        return $this->hasMany(Order::class);
    }
}

class Order extends Model
{
    public $timestamps = false;
    protected $fillable = ['paid'];

    protected static function booted(): void
    {
        static::updating(fn (Order $order) => match ($order->fault) {
            'invalid' => throw ValidationException::withMessages(['order' => 'Order is out of stock']),
            'missing' => User::findOrFail(0),
            'forbidden' => throw new Illuminate\Auth\Access\AuthorizationException(),
            default => true,
        });
    }

    public function charge(string $card): string
    {
        Log::info('charging');
        file_get_contents(getenv('PROVIDER_URL'), false, stream_context_create(['http' => [
            'method' => 'POST',
            'header' => 'Content-Type: application/json',
            'content' => json_encode(['reference' => $this->token, 'card' => $card, 'amount' => 1000]),
            'timeout' => $this->fault === 'timeout' ? 0.1 : 600,
            'ignore_errors' => true,
        ]]));
        return match (explode(' ', $http_response_header[0])[1]) {
            '200' => 'charged',
            '402' => 'declined',
        };
    }
}

class TrustProxies extends Illuminate\Http\Middleware\TrustProxies
{
    protected $proxies = '127.0.0.1';
}

class Kernel extends Foundation\Http\Kernel
{
    protected $middleware = [
        TrustProxies::class,
        Foundation\Http\Middleware\PreventRequestsDuringMaintenance::class,
        Foundation\Http\Middleware\ValidatePostSize::class,
        Foundation\Http\Middleware\TrimStrings::class,
        Foundation\Http\Middleware\ConvertEmptyStringsToNull::class,
    ];
    protected $middlewareGroups = ['web' => [
        Illuminate\Cookie\Middleware\EncryptCookies::class,
        Illuminate\Cookie\Middleware\AddQueuedCookiesToResponse::class,
        Illuminate\Session\Middleware\StartSession::class,
        Illuminate\View\Middleware\ShareErrorsFromSession::class,
        Foundation\Http\Middleware\VerifyCsrfToken::class,
        Illuminate\Routing\Middleware\SubstituteBindings::class,
    ]];
}

class Handler extends Foundation\Exceptions\Handler
{
    public function register(): void
    {
        require base_path('app/Exceptions/Handler.php');
    }
}

function addRoutes(): void
{
    require base_path('routes/web.php');

    Route::view('/login', 'page', ['text' => 'Please log in', 'action' => '/login', 'field' => 'email']);
    Route::post('/login', function () {
        auth()->login(User::where('email', request('email'))->firstOrFail());
        return redirect('/orders/' . auth()->user()->orders()->first()->token . '/payments/new', 303);
    });
    // The CSRF token stays valid, so the next form gets as far as the check of the login.
    Route::get('/logout', fn () => auth()->logout());

    Route::get('/orders/{token}/payments/new', fn (string $token) => auth()->guest()
        ? redirect('/login')
        : view('page', ['text' => 'Pay your order', 'action' => "/orders/$token/payments", 'field' => 'card']));
    Route::get('/orders/{token}', function (string $token) {
        $order = auth()->user()->orders()->where('token', $token)->firstOrFail();
        return view('page', ['text' => $order->paid ? 'The order is paid' : 'The order is open']);
    });
}

$app = new Foundation\Application(dirname(__DIR__));
$app->singleton(Contracts\Debug\ExceptionHandler::class, Handler::class);
$app->booted(fn () => Route::middleware('web')->group(addRoutes(...)));

$kernel = $app->make(Kernel::class);
$request = Request::capture();
$kernel->terminate($request, $kernel->handle($request)->send());
