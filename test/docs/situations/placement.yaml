before: for hour in $(seq 0 23); do printf '%02d:00;0,%d\n' $hour $((hour + 18)); done >prices.csv
commands:
  godwit vm list -c name,site,host:
    before: lab until 'godwit vm list | grep mail'
  godwit site prices harbour --hours 4:
    varies: 'starts: .*'
