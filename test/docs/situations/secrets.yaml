hosts: [quay, mast]
before: echo example > pay.key
