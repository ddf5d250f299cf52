before: for hour in $(seq 0 23); do printf '%02d:00;0,%d\n' $hour $((hour + 18)); done >prices.csv
commands:
  godwit vm create mail --image debian-13 --site hill:
    input: y
  godwit vm list -c name,site,host:
    before: lab until 'godwit vm list | grep mail'
  godwit site prices harbour --hours 4:
    varies: 'starts: .*|UTC\S*'
  godwit vm move web --to hill --cutover-window cheapest:3h --dry-run:
    varies: UTC\S*
