# The disk is sound here. The page quotes the messages about damage as plain text.
hosts: [quay]
