sites: { office: [quay], aalst: [aalst-1, aalst-2], ghent: [ghent-1] }
hosts: []
commands:
  godwit peer list -c name,site,state:
    before: lab until '[ $(godwit peer list | grep -c alive) = 4 ]'
  godwit apply -f till.yaml --wait: { seconds: 240 }
  godwit vm restart till: { before: lab cut ghent }
  godwit site witness aalst quay:
    # Either host may have got the till.
    before: |
      lab mend ghent
      godwit vm list | grep aalst-1 || godwit vm move aalst/till --to aalst-1
  godwit vm list -c name,site,host,state:
    before: lab unplug aalst-1; lab until 'godwit vm list | grep "aalst-2 *running"'
    eventually: true
  godwit wait aalst/till --for armed: { before: lab plug aalst-1 }
