hosts: [quay]
commands:
  godwit volume list -c name,state,size,holder: &attached
    before: lab until 'godwit volume list | grep -w attached'
  godwit volume list -c name,state,holder: *attached
  godwit vm set web --volume data: &free
    before: lab until 'godwit volume list | grep -w free'
  godwit volume list -c name,state: *free
