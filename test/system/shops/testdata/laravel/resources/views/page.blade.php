<!DOCTYPE html>
<html>
  <head><title>Shop</title><meta name="csrf-token" content="{{ csrf_token() }}"><script src="/turbo.js"></script></head>
  <body>
    <p>{{ $text }}</p>
    <p>{{ $errors->first() }}</p>
    @isset($action)
      <form method="post" action="{{ $action }}">
        @csrf
        <input name="{{ $field }}"> <button id="send">Send</button> <button id="again">Send</button>
      </form>
    @endisset
  </body>
</html>
