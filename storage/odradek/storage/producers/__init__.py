"""What a log knows of its producers: sequence numbers, open transactions and aborted ones.

Start with `producer_state`.
"""
