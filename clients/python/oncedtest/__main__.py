"""Serves a cluster in memory: python3 -m oncedtest"""

from . import serve

serve()
