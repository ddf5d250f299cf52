/** Tables as spreadsheets save them and as people paste them. */
import test from 'ava'
import { planOf, readOf, refusalOf, timesOf } from './support.ts'

const TIMES = { 'hq kiel': 24, 'hq ulm': 31, 'kiel ulm': 50 }

const bytes = (text: string, encoding: BufferEncoding): Buffer => Buffer.from(`\uFEFF${text}`, encoding)

const ROUND_TRIPS: Readonly<Record<string, string | Uint8Array>> = {
  'a list': 'from,to,ms\nhq,kiel,24\nhq,ulm,31\nkiel,ulm,50\n',
  'both directions': 'from,to,ms\nhq,kiel,20\nkiel,hq,28\nhq,ulm,31\nkiel,ulm,50\n',
  'no titles': 'hq,kiel,24\nhq,ulm,31\nkiel,ulm,50\n',
  'other titles, order and separator':
    'RTT (ms);Source;Destination;Date\r\n24,0;HQ;Kiel;1.12.\r\n31,0;HQ;Ulm;\r\n50,0;Kiel;Ulm;\r\n',
  'a title above, and empty rows':
    'Pings of December,,\n,,\nfrom,to,ms\nhq,kiel,24\n,,\nhq,ulm,31\nkiel,ulm,50\n',
  'a matrix': ',hq,kiel,ulm\nhq,0,24,31\nkiel,24,0,50\nulm,31,50,0\n',
  'half a matrix': 'site\thq\tkiel\tulm\nhq\t\t\t\nkiel\t24 ms\t\t\nulm\t31 ms\t50 ms\t\n',
  'half a matrix with zeros': 'ms;hq;kiel;ulm\nhq;0;24;31\nkiel;0;0;50\nulm;0;0;0\n',
  quotes: '"from","to","ms"\n"hq","kiel","24"\n"hq","ulm","31"\n"kiel","ulm","50"\n',
  spaces: '      hq  kiel  ulm\nhq    -   24    31\nkiel  24  -     50\nulm   31  50    -\n',
  Markdown:
    '| ms | HQ | Kiel | Ulm |\n| --- | :-: | --: | :-- |\n| **HQ** | | 24 | 31 |\n| **Kiel** | 24 | | `50` |\n',
  'a page of Markdown, with links and without outer bars':
    '# Pings, December\r\n\r\nTaken at noon, twice.\r\n\r\n# | From | To | RTT (ms)\r\n-|-|-|-\r\n1 | [HQ](http://example.org/a,b) | _Kiel_ | 24,0\r\n2 | HQ | Ulm | **31**\r\n3 | Kiel | Ulm | 50\r\n\r\nSo far, so good.',
  'Markdown with an empty corner':
    '| | hq | kiel | ulm |\n|-|-|-|-|\n| hq | - | 24 | 31 |\n| kiel | 24 | - | 50 |\n',
  psql: ' from | to   | ms\n------+------+----\n hq   | kiel | 24\n hq   | ulm  | 31\n kiel | ulm  | 50\n(3 rows)\n',
  mysql:
    '+---+---+---+\n| from | to | ms |\n+---+---+---+\n| hq | kiel | 24 |\n| hq | ulm | 31 |\n| kiel | ulm | 50 |\n+---+---+---+\n',
  colours: '\u001b[1mfrom,to,ms\u001b[0m\nhq,kiel,\u001b[32m24\u001b[0m\nhq,ulm,31\nkiel,ulm,50\n',
  Excel: 'sep=;\r\nfrom;to;ms\r\nhq;kiel;24\r\nhq;ulm;31\r\nkiel;ulm;50',
  'UTF-8 with a mark': bytes('from,to,ms\nhq,kiel,24\nhq,ulm,31\nkiel,ulm,50\n', 'utf8'),
  'UTF-16': bytes('from\tto\tms\r\nhq\tkiel\t24\r\nhq\tulm\t31\r\nkiel\tulm\t50\r\n', 'utf16le'),
}

for (const [form, table] of Object.entries(ROUND_TRIPS))
  test(`round trips: ${form}`, (t) => {
    t.deepEqual(timesOf(planOf('links: pings.csv', { 'pings.csv': table })), TIMES)
    t.deepEqual(timesOf(planOf('sites: [HQ, Kiel, Ulm]\nlinks: pings.csv', { 'pings.csv': table })), TIMES)
  })

test('a table may stand in the file itself', (t) => {
  const text = 'links: |\n  ms    hq kiel ulm\n  hq    0  24   31\n  kiel  24 0    50\n'
  t.deepEqual(timesOf(planOf(text)), TIMES)
  t.regex(
    refusalOf('links: |\n  from,to,ms\n  hq,kiel,soon\n'),
    /^mesh\.yaml:1:1: .*line 2 of the table: soon must be a round trip/,
  )
})

test('sites of a spreadsheet, with other values from its row in the file', (t) => {
  const table = `Site;Region;Hosts;Down (Mbit/s);Up (Mbit/s);RTT ms;Loss %;Provider;Manager
Kiel Ost;North;2;50;10;24,5;0,2;Telekom;Ms Smith
Husum;North;;16;2,4;31,2;;Telekom;
`
  const { notes, plan } = readOf('sites: [hq, { csv: shops.csv, peers: 3 }]', { 'shops.csv': table })
  t.deepEqual(
    plan.sites
      .slice(1)
      .map(({ area, downMbit, name, peers, upMbit }) => [name, area, peers, downMbit, upMbit]),
    [
      ['kiel-ost', 'north', 2, 50, 10],
      ['husum', 'north', 3, 16, 2.4],
    ],
  )
  t.is(plan.roundTripMs[0]?.[1], 24.5)
  t.deepEqual(plan.lines, [{ name: 'telekom', sites: ['kiel-ost', 'husum'], alone: true }])
  t.regex(notes.join('\n'), /not used: Manager/)
})

test('numbers of a spreadsheet: thousands, other digits, and a row of totals', (t) => {
  const rates = (table: string): number[] =>
    planOf('sites: t.csv', { 't.csv': table }).sites.map(({ downMbit }) => downMbit)
  t.deepEqual(rates('Site;Down Mbit/s\nHQ;1.000\nKiel;2,5\nTotal;1.002,5\n'), [1_000, 2.5])
  t.deepEqual(rates('Site;Down Mbit/s\nHQ;2,125\nKiel;2,5\n'), [2.125, 2.5])
  t.deepEqual(rates('Site;Down Mbit/s\nHQ;1\u00a0000\nKiel;２０\nUlm;1.6E+01\n'), [1_000, 20, 16])
  t.regex(refusalOf('sites: t.csv', { 't.csv': 'Site;Down\nHQ;1,000\n' }), /may be a decimal or a thousand/)
})

test('a mistake in a table has its own line and cell', (t) => {
  const refusal = (table: string, key = 'links'): string => refusalOf(`${key}: t.csv`, { 't.csv': table })
  t.regex(refusal('from,to,ms\nhq,kiel,soon\n'), /^t\.csv:2:3: soon: soon must be a round trip/)
  t.regex(
    refusal('hello\nworld\n'),
    /^t\.csv:1:1: .*must be a list with the titles from, to and ms, or a matrix/,
  )
  t.regex(refusal('name,up\nhq,10\n\nkiel,fast\n', 'sites'), /^t\.csv:4:2: fast: up: fast must be a rate/)
  t.regex(refusal('name,note,up\nhq,"two\nlines",10\nkiel,,fast\n', 'sites'), /^t\.csv:4:3: fast/)
  t.regex(refusal('from,to,ms\nhq,"kiel,24\nhq,ulm,31\n'), /^t\.csv:2:2: table: this quote is never closed/)
  t.regex(refusal('name,loss\nhq,0.5\n', 'sites'), /0\.5 must be a share in percent/)
  t.regex(refusal('town,up\nhq,10\n', 'sites'), /the first row must have titles: name, area/)
})

test('round trips as a running mesh prints them, with losses', (t) => {
  const table = 'from,to,ms,loss\r\nharbour,hill,41.3,0.2%\r\nharbour,quay,3,\r\n'
  const { loss, roundTripMs } = planOf('links: t.csv', { 't.csv': table })
  t.deepEqual([roundTripMs[0]?.[1], loss[0]?.[1], loss[0]?.[2]?.toFixed(4)], [41.3, 0.002, '0.0020'])
  const shown = 'FROM      TO     MS     LOSS\nharbour   hill   41.3   0.2%\nharbour   quay    3      -\n'
  t.deepEqual(planOf('links: t.txt', { 't.txt': shown }), planOf('links: t.csv', { 't.csv': table }))
})

test('names in a table that are no sites are told, and left out', (t) => {
  const { notes, plan } = readOf('sites: [hq, kiel]\nlinks: t.csv', { 't.csv': 'from,to,ms\nhq,keil,24\n' })
  t.is(plan.roundTripMs[0]?.[1], 20)
  t.regex(notes.join('\n'), /t\.csv: no site or area is named keil; did you mean kiel\?/)
})
