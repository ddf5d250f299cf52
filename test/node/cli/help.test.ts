/** What a newcomer reads first: the lists of commands, and `status`. */
import test from 'ava'
import { COMMANDS, NOUNS } from '../../../node/cli/commands.ts'
import { DAILY } from '../../../node/cli/help.ts'
import { runCli } from '../../../node/cli/program.ts'
import { madeMesh } from '../endpoints/status/made-mesh.ts'
import { fakeIo, served, statusView, type } from './support.ts'
import { HELP_GROUPS } from '../../../node/cli/command.ts'

const SCREEN_LINES = 24
const HELP_LINES_MAX = 35
const linesOf = (text: string): number => text.trimEnd().split('\n').length

test('each command of a grouped list has one group', (t) => {
  const names = COMMANDS.map(({ name }) => `godwit ${name} `)
  const titles: Readonly<Record<string, readonly string[]>> = HELP_GROUPS
  const rows = { ...NOUNS, ...Object.fromEntries(COMMANDS.map((row) => [row.name, row])) }
  for (const name of names) {
    const words = name.trim().split(' ')
    for (let at = 1; at < words.length; at++) {
      const row = rows[words.slice(1, at + 1).join(' ')]
      const allowed: readonly unknown[] = titles[words.slice(0, at).join(' ')] ?? [undefined]
      t.true(row !== undefined && allowed.includes(row.group), name)
    }
  }
  for (const [daily] of DAILY)
    t.true(
      names.some((name) => name.startsWith(`godwit ${daily} `)),
      daily,
    )
})

async function helpOf(line: string): Promise<string> {
  const io = fakeIo({ columns: 80 })
  await runCli(line.split(' '), io)
  return io.stdout
}

test('godwit alone fits a screen, and so does its help', async (t) => {
  const alone = fakeIo()
  const help = fakeIo({ columns: 80 })
  t.deepEqual([await runCli([], alone), await runCli(['--help'], help)], [2, 0])
  t.true(linesOf(alone.stderr) <= SCREEN_LINES)
  t.true(linesOf(help.stdout) <= HELP_LINES_MAX)
  t.regex(help.stdout, /^ {2}init [^]*^ {2}join [^]*Every day:\n {2}status [^]*godwit help --all/m)
  t.is(await helpOf('help'), help.stdout)
})

test('help --all has the daily commands first, and then every first word', async (t) => {
  const help = await helpOf('help --all')
  t.regex(help, /Every day:\n {2}status [^]*Run workloads:[^]*Options:[^]*Exit status:/)
  for (const { name } of COMMANDS) t.true(help.includes(`\n  ${name.split(' ')[0]} `), name)
})

test('the help of a command links to the keys of the configuration, and lists them only with --all', async (t) => {
  for (const name of ['init', 'join', 'doctor', 'up']) {
    const help = await helpOf(`${name} --help`)
    t.true(help.includes(`godwit help ${name} --all`), name)
    t.notRegex(help, /--mark-dir </)
    t.regex(await helpOf(`help ${name} --all`), /--mark-dir </)
  }
  t.notRegex(await helpOf('vm create --help'), /Keys of the configuration/)
})

test('status fits a screen with any number of problems, and -o wide has all', async (t) => {
  const [problem] = madeMesh(Date.now(), { cut: ['ghent'] }).status.problems
  const problems = Array.from({ length: 40 }, (_, at) => ({ ...problem, title: `Trouble ${at}` }))
  const peer = await served({ status: { ...statusView, problems } })
  t.teardown(peer.end)
  const { stdout } = await type(peer, ['status', '--no-color'], fakeIo({ stdoutTty: true }))
  t.true(linesOf(stdout) <= SCREEN_LINES, stdout)
  t.regex(
    stdout,
    /^!! Trouble 0[^]*Trouble 5.*\n {3}and 34 more\n\nharbour\/crane sees \d of \d peers alive, /,
  )
  t.regex((await type(peer, ['status', '-o', 'wide'])).stdout, /Trouble 39[^]*data folder:/)
})
