/** How the commands of a page are read, and which differences in their output count as faults. */
import test from 'ava'
import { agrees, recorded } from './page-output.ts'
import { argumentsOn, commandsOf, type PageCommand, stepsOf, withOutput } from './page-steps.ts'
import { misfits, needsOf, parseSituation } from './situation.ts'

const PAGE = `Type \`godwit status -o wide\`.
~~~yaml title="web.yaml"
name: web
~~~
1. In a list:
   ~~~console
   quay# godwit vm create db \\
       --label "a #1"   # a comment
   ?
   laptop$ ssh root@mast godwit vm list
   try: godwit nonsense

   mast# ssh root@mast godwit vm list
   ~~~
`.replaceAll('~~~', '```')

const LIST = 'ssh root@mast godwit vm list'
const SCREEN = ['name: web', 'host: quay', 'state: running', 'cpus: 1']

test('a page has files and commands, each command with its host and its output', (t) => {
  t.like(stepsOf(PAGE), [
    { path: 'web.yaml', content: 'name: web\n' },
    { line: 7, host: 'quay', text: 'godwit vm create db --label "a #1"', output: ['?'] },
    { host: 'laptop', text: LIST, output: ['try: godwit nonsense'] },
    { host: 'mast', text: LIST },
  ])
  t.deepEqual(argumentsOn(PAGE), ['vm create db --label "a #1"', 'vm list', 'vm list', 'status -o wide'])
  t.throws(() => stepsOf('```console\n$ godwit status\n```'), { message: /prompt/ })
})

test('a recording changes only the lines below its command', (t) => {
  const first = commandsOf(PAGE)[0] as PageCommand
  t.is(withOutput(PAGE, first, ['one', '', 'two']), PAGE.replace('?', 'one\n\n   two'))
})

test('sizes, durations, dates, ids, keys and widths may differ', (t) => {
  for (const [shown, actual] of [
    ['web   running   1 GiB   2s   now', 'web running 980.5 MiB 340ms 3s ago'],
    ['moved web in 5.9 s (12%)', 'moved web in 870 ms (7%)'],
    ['01MB0QT1NR82649H7DDER69JJ1 2026-12-29 11:08:46', '01MB0QT2J2VH4M1XRSBW7B10C2 2027-01-02 09:00:01'],
    ['id: fa8tsrzn-01MBBFNC8EWY733A3VV7ADY6ZE', 'id: qwertzui-01MB0QT2J2VH4M1XRSBW7B10C2'],
    ['before-20270102-154927', 'before-20270103-090001'],
    ['at 2026-12-29T11:08:46.120Z', 'at 2027-01-02T09:00:01.007Z'],
    ['52:54:01:22:33:44 3fa9c01b', '52:54:ab:cd:ef:01 00417752'],
    ['the password abcdefghjkmn: go', 'the password x3456789pqrs: go'],
    [`key ${'aB+/'.repeat(10)}=`, `key ${'9zQ_'.repeat(12)}`],
    ['web  its host is unre…', 'web  its host is unreach…'],
  ] as const)
    t.true(agrees([shown], [actual]), shown)
  t.true(agrees(['entry 26'], ['entry 31'], String.raw`entry \d+`))
})

test('words, states, names, counts, addresses and paths may not differ', (t) => {
  for (const [shown, actual] of [
    ['web running 2s', 'web stopped 2s'],
    ['web is armed', 'web is not armed'],
    ['web on quay', 'web on heron'],
    ['3 of 3 peers alive', '2 of 3 peers alive'],
    ['debian-13', 'debian-12'],
    ['safe: 2s ago', 'safe: -'],
    ['1 GiB', '1 s'],
    ['10.99.1.10:80', '10.99.1.11:80'],
    ['/var/lib/godwit/disks/kept/of/some/vm', '/tmp/lib/godwit/disks/kept/of/some/vm'],
    ['web running, be…', 'web stopped, be…'],
  ] as const)
    t.false(agrees([shown], [actual]), shown)
})

test('lines may be missing only at a gap, and keep their order', (t) => {
  t.true(agrees([], SCREEN))
  t.true(agrees(['...', 'name: web', '...', 'state: running', '...'], SCREEN))
  t.false(agrees(['name: web', 'state: running', '...'], SCREEN))
  t.false(agrees(['...', 'state: running'], SCREEN))
  t.false(agrees(['...', 'state: running', '...', 'host: quay', '...'], SCREEN))
  t.false(agrees([...SCREEN, 'more'], SCREEN))
  t.false(agrees(['?'], SCREEN))
})

test('a recording keeps the lines that the page asks for, and an excerpt stays an excerpt', (t) => {
  t.deepEqual(recorded(['?'], SCREEN), SCREEN)
  t.deepEqual(recorded(['?'], []), [])
  t.deepEqual(recorded(['? head 1'], SCREEN), ['name: web', '...'])
  t.deepEqual(recorded(['? tail 1'], SCREEN), ['...', 'cpus: 1'])
  t.deepEqual(recorded(['? /^(NAME|state)/i'], SCREEN), ['name: web', '...', 'state: running', '...'])
  t.is(recorded(['? /armed/'], SCREEN), undefined)
  t.deepEqual(recorded(['stale'], SCREEN), SCREEN)
  t.deepEqual(recorded(['...', 'state: up', '...'], SCREEN), ['...', 'state: running', '...'])
  t.is(recorded(['...', 'epoch: 1'], SCREEN), undefined)
})

test('a situation has an entry for each time that a command is typed, and no other', (t) => {
  const commands = commandsOf(PAGE)
  const situation = parseSituation(`commands: { ${LIST}: [{}, { exit: 4 }] }`)
  t.deepEqual(
    commands.map((command) => needsOf(situation, commands, command)),
    [{}, {}, { exit: 4 }],
  )
  t.deepEqual(misfits(situation, commands), [])
  t.is(misfits(parseSituation('hosts: [mole]\ncommands: { godwit leave: {} }'), commands).length, 2)
  t.throws(() => parseSituation('host: [quay]'))
})
