"""The checker of share groups. Start with `check`.

`records` sorts a history by record, `model` has the states of one record, and `totals` judges what concerns several.
`key_order` judges an ordered queue. `surroundings` says what the clocks showed and when locks may have been lost.
"""
