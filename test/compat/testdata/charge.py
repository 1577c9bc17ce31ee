import os

import onced.asgi
import onced.wsgi
import oncedtest  # noqa: F401 - it must be in the package


@onced.Onced().once(key=lambda key: key)
def charge(key):
    print("ran")
    return "charged"


print(charge(os.environ["KEY"]))
