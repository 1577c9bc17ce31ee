<?php

use Illuminate\Support\Facades;

// The settings that a new application spreads over several files.
config([
    'auth' => [
        'defaults' => ['guard' => 'web'],
        'guards' => ['web' => ['driver' => 'session', 'provider' => 'users']],
        'providers' => ['users' => ['driver' => 'eloquent', 'model' => User::class]],
    ],
    'database' => ['default' => 'shop', 'connections' => ['shop' => ['url' => getenv('DATABASE_URL')]]],
    'logging' => ['default' => 'stdout', 'channels' => ['stdout' => ['driver' => 'single', 'path' => 'php://stdout']]],
    'session' => [
        'driver' => 'file', 'files' => storage_path('framework'), 'lifetime' => 120, 'expire_on_close' => false, 'lottery' => [0, 100],
        'cookie' => 'laravel_session', 'path' => '/', 'domain' => null, 'secure' => null, 'same_site' => 'lax',
    ],
    'view' => ['paths' => [resource_path('views')], 'compiled' => storage_path('framework')],
]);

return [
    'env' => 'production',
    'key' => str_repeat('k', 32),
    'cipher' => 'AES-256-CBC',
    'locale' => 'en',
    'fallback_locale' => 'en',
    'aliases' => ['Log' => Facades\Log::class, 'Route' => Facades\Route::class],
    'providers' => [
        Illuminate\Auth\AuthServiceProvider::class,
        Illuminate\Cookie\CookieServiceProvider::class,
        Illuminate\Database\DatabaseServiceProvider::class,
        Illuminate\Encryption\EncryptionServiceProvider::class,
        Illuminate\Filesystem\FilesystemServiceProvider::class,
        Illuminate\Foundation\Providers\FoundationServiceProvider::class,
        Illuminate\Hashing\HashServiceProvider::class,
        Illuminate\Session\SessionServiceProvider::class,
        Illuminate\Translation\TranslationServiceProvider::class,
        Illuminate\Validation\ValidationServiceProvider::class,
        Illuminate\View\ViewServiceProvider::class,
    ],
];
