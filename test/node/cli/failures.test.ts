import test from 'ava'
import { silentLog } from '../../../node/base/log.ts'
import { VERSION } from '../../../node/base/version.ts'
import { serveControl } from '../../../node/endpoints/control/server.ts'
import { runCli } from '../../../node/cli/program.ts'
import { errorEnvelope } from '../../../node/endpoints/control/envelope.ts'
import { failureOfJob } from '../../../node/cli/failures.ts'
import { RULES } from '../../../protocols/error-rules.ts'
import { exitOf, type Failure } from '../../../protocols/errors.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, refusing, served, spec, type, vmView } from './support.ts'

const peer = await served()
test.after.always(() => peer.end())

test('a hint keeps the site that was typed', async (t) => {
  const hintFor = (vm: string): string =>
    `godwit vm set ${vm} --tag web, godwit vm snapshot list ${vm}; godwit backup list /usb ${vm}; ` +
    'godwit vm stop web-2, godwit vm show dock/web or godwit vm create web'
  const failing = await served({ 'vm.start': refusing({ code: 'USAGE', why: 'no', next: hintFor('web') }) })
  t.teardown(() => failing.end())
  for (const names of [['web'], ['harbour/web'], ['harbour/web', 'hill/web']]) {
    const { stderr } = await type(failing, ['vm', 'start', ...names])
    for (const name of names) t.true(stderr.includes(`try: ${hintFor(name)}\n`), stderr)
  }
})

test('a question can be answered after the peer has restarted', async (t) => {
  const before = await served()
  t.teardown(() => before.end())
  const readLine = async (): Promise<string> => {
    await before.control.close()
    const control = await serveControl({ ...before, name: 'crane', version: VERSION, log: silentLog })
    t.teardown(() => control.close())
    await type(before, ['vm', 'list'])
    return 'yes'
  }
  const io = fakeIo({ readLine, stdinTty: true, stderrTty: true })
  t.like(await type(before, ['vm', 'delete', 'web'], io), { exit: 0 }, io.stderr)
  t.is(before.peer.asked.filter(({ method }) => method === 'vm.delete').length, 1)
})

test('vm protect succeeds when the VM leaves its site just after the change', async (t) => {
  const moving = await served({
    'vm.protect': { vm: 'web', every: '1h' },
    'vm.show': ({ name }: { name: string }, call: number) =>
      call > 1 && name !== vmView.id
        ? failed({ code: 'NOT_FOUND', what: 'vm', name })
        : ok({ vm: vmView, spec }),
  })
  t.teardown(() => moving.end())
  t.like(await type(moving, ['vm', 'protect', 'harbour/web', '--every', '1h']), { exit: 0 })
})

test('exit statuses are those of the failures', async (t) => {
  const failures: [failure: Failure, exit: number][] = [
    [{ code: 'HYPERVISOR', vm: 'web', why: 'no room' }, 1],
    [{ code: 'USAGE', why: 'no' }, 2],
    [{ code: 'TOKEN_REFUSED', why: 'used' }, 3],
    [{ code: 'NO_LEADER', group: 'mesh', afterMs: 2_000 }, 4],
    [{ code: 'TIMEOUT', what: 'it', afterMs: 1 }, 5],
    [{ code: 'NOT_FOUND', what: 'vm', name: 'web' }, 8],
  ]
  for (const [failure, exit] of failures) {
    const failing = await served({ 'vm.start': refusing(failure) })
    const said = await type(failing, ['vm', 'start', 'web'])
    t.is(said.exit, exit)
    t.is(exitOf(failure), exit)
    t.regex(said.stderr, /^godwit: crane: /)
    t.is(said.stdout, '')
    await failing.end()
  }
})

test('vm stop waits as long as --timeout says, though the peer gives up after 90 s', async (t) => {
  const late = { code: 'TIMEOUT', what: 'the shutdown of web', afterMs: 90_000 } as const
  let asked = 0
  const slow = await served({ 'vm.stop': () => (++asked === 3 ? ok(vmView) : failed(late)) })
  t.is((await type(slow, ['vm', 'stop', 'web', '--timeout', '5m'])).exit, 0)
  const said = await type(slow, ['vm', 'stop', 'web', '--timeout', '5m'])
  t.is(said.exit, 5)
  t.regex(said.stderr, /the shutdown of web did not finish within 5 min\n {2}try: .*vm stop web --kill/)
  t.is(asked, 3 + 4)
  await slow.end()
})

test('an unknown failure of a newer peer is shown by its code', async (t) => {
  const failing = await served({ 'vm.start': refusing({ code: 'FROM_THE_FUTURE' } as unknown as Failure) })
  const said = await type(failing, ['vm', 'start', 'web'])
  t.is(said.exit, 1)
  t.regex(said.stderr, /FROM_THE_FUTURE/)
  await failing.end()
})

test('a command exits with 6 and a next step when no peer answers', async (t) => {
  const io = fakeIo()
  t.is(await runCli(['status', '--socket', '/nonexistent/s'], io), 6)
  t.is(io.stderr, 'godwit: no peer answers on /nonexistent/s\n  try: godwit up\n')
})

// What is said, and what to type next, of failures that an operator of groups meets.
const told: [failure: Failure, said: string][] = [
  [{ code: 'NOT_FOUND', what: 'group', name: 'x' }, 'no group named x; godwit raft list'],
  [
    { code: 'NOT_VOTER', group: 'mesh', peer: 'heron', choices: ['crane', 'stork'] },
    'heron has no vote in group mesh; its voters are crane, stork; godwit raft transfer --group mesh --to crane',
  ],
  [
    { code: 'VOTES_HELD', peer: 'heron', groups: ['mesh'], why: 'heron is unreachable' },
    'heron still votes in mesh: heron is unreachable; godwit raft health; if it never comes back: godwit peer remove heron --force',
  ],
  [
    { code: 'TIMEOUT', what: 'the request', afterMs: 898.801_8 },
    'the request did not finish within 899 ms; ',
  ],
  [
    { code: 'RATE_LIMITED', what: 'join tokens', retryAfterMs: 86_400_000 },
    'too many join tokens; try again in 24 h; godwit token revoke ID, for tokens that nobody needs',
  ],
  [
    { code: 'NO_LEADER', group: 'mesh', afterMs: 12_345 },
    'group mesh has had no leader for 12.3 s; godwit raft health --group mesh',
  ],
]

test('a failure is a sentence with a next step', (t) => {
  for (const [failure, said] of told) {
    const { message, next } = errorEnvelope(failure, '')
    t.is(`${message}; ${next}`, said)
  }
})

test('a timeout exits with 5', async (t) => {
  const silent = await served({ status: () => undefined })
  const said = await type(silent, ['status', '--timeout', '20ms'])
  t.is(said.exit, 5)
  t.regex(said.stderr, /status did not finish within 20 ms/)
  await silent.end()
})

// One row per slip: what was typed, and what is said of it; always exit status 2 and nothing on stdout.
const slips: [argv: string[], said: RegExp][] = [
  [['vm', 'lst'], /no command lst; did you mean vm list\?\n/],
  [['vm', 'mvoe', 'web'], /did you mean vm move\?/],
  [['vm', 'remove'], /godwit vm has no command remove; did you mean vm delete\?/],
  [['vm', 'kill', 'web'], /did you mean vm stop --kill\?.*\n {2}try: godwit vm stop --help/],
  [['start', 'web'], /did you mean vm start\?/],
  [['vm', 'cp', 'web', 'web2'], /did you mean copy\?.*\n {2}try: .*godwit vm copy --help/],
  [['peer', 'undrain', 'heron'], /did you mean peer drain --undo\?/],
  [['reboot', 'web'], /did you mean vm restart\?/],
  [['vms'], /did you mean vm\?/],
  [['frobnicate'], /godwit has no command frobnicate\n {2}try: godwit --help/],
  [[], /^Every day:\n {2}status +Show .*\n {2}Hosts and sites +init join /s],
  [['vm'], /^Manage virtual machines and containers\n\nAll commands:\n {2}Look +list show /],
  [['site'], /\n\nCommands:\n {2}list +List the sites/],
  [['vm', '-o', 'json'], /a command is missing; use list, show, create/],
  [['vm', 'list', '--fliter', 'a=b'], /unknown option --fliter; did you mean --filter\?\n/],
  [['vm', 'show'], /missing required argument 'vm'/],
  [['peer', 'show', 'a', 'b'], /too many arguments/],
  [['vm', 'move', 'web'], /--to is missing/],
  [['vm', 'move', 'web', '--to', 'hill', '--check', 'tcp:0'], /write tcp:PORT, or a command/],
  [['vm', 'move', 'web', '--to', 'hill', '--mode', 'fast'], /Allowed choices are auto, live, warm, cold/],
  [['vm', 'delete', 'web'], /needs --yes when it is not typed on a terminal/],
  [['vm', 'logs', 'web', '-n', 'all'], /--lines all: write a number/],
  [['vm', 'create'], /a VM needs a name, or --file/],
  [['vm', 'create', 'web'], /--image is missing/],
  [
    ['vm', 'create', 'web', '--image', 'x', '--nic', 'tap=0'],
    /--nic tap=0: write user, lan, bridge=NAME or the name of a network/,
  ],
  [['vm', 'create', 'web', '--image', 'x', '--memory', '2 lots'], /--memory 2 lots: write a size/],
  [['completion', 'tcsh'], /no completion for tcsh; use bash, zsh, fish/],
  [['init'], /--site is missing/],
  [['init', '--site', 'Not A Label'], /use up to 63 of a-z/],
  [['token', 'create', '--expiry', 'never'], /--expiry never: write a duration/],
  [['config', 'validate', '/nonexistent.yaml'], /nonexistent\.yaml: no such file/],
  [['status', '--config', '/nonexistent.yaml', '--driver', 'x'], /unknown option --driver/],
]
for (const [argv, said] of slips) {
  test(`godwit ${argv.join(' ') || '(nothing)'}`, async (t) => {
    const io = await type(peer, argv)
    t.is(io.exit, 2)
    t.regex(io.stderr, said)
    t.is(io.stdout, '')
  })
}

test('a token on the command line is refused, and not printed', async (t) => {
  for (const argv of [
    ['join', '--site', 'hill', '--token=gdw1-SECRET'],
    ['join', '--site', 'hill', '--token', 'gdw1-SECRET'],
    ['join', '--site', 'hill', 'gdw1-SECRET'],
    ['join', '--site', 'hill', '--tokn=gdw1-SECRET'],
  ]) {
    const io = fakeIo()
    t.is(await runCli(argv, io), 2)
    t.notRegex(io.stderr + io.stdout, /SECRET/)
  }
})

test('join without a token names the ways to pass one', async (t) => {
  const io = fakeIo({ stdin: '\n' })
  t.is(await runCli(['join', '--site', 'hill', '--data-dir', '/nonexistent/x'], io), 2)
  t.regex(io.stderr, /on standard input, in --token-file or in GODWIT_TOKEN/)
})

test('vm delete asks for confirmation on a terminal', async (t) => {
  const terminal = { stdinTty: true, stdoutTty: true, stderrTty: true }
  const no = await type(peer, ['vm', 'delete', 'web'], fakeIo({ ...terminal, stdin: 'n' }))
  t.is(no.exit, 1)
  t.regex(no.stderr, /Delete VM harbour\/web and its disks\? \[y\/N\] nothing was changed/)
  t.false(peer.peer.asked.some(({ method }) => method === 'vm.delete'))
  const yes = await type(peer, ['vm', 'delete', 'web'], fakeIo({ ...terminal, stdin: 'y' }))
  t.is(yes.exit, 0)
  t.deepEqual(peer.peer.asked.at(-1), { method: 'vm.delete', params: { name: 'web', force: false } })
  t.is((await type(peer, ['vm', 'rm', 'web', '--dry-run'])).exit, 0)
  t.is(peer.peer.asked.at(-1)?.method, 'vm.show')
})

test('a different version of the peer causes one warning', async (t) => {
  const { serveControl } = await import('../../../node/endpoints/control/server.ts')
  const { silentLog } = await import('../../../node/base/log.ts')
  const socket = `${peer.dir}/old.sock`
  const old = await serveControl({ socket, peer: peer.peer, name: 'crane', version: '0.0.9', log: silentLog })
  const io = fakeIo()
  t.is(await runCli(['status', '--socket', socket], io), 0)
  t.regex(io.stderr, /^warning: the peer runs godwit 0\.0\.9, and this command is \d/)
  await old.close()
})

// Of a job that failed only the code and the text come; a text that was made again of a field that is not there was a crash.
test('the failure of a job is shown, whatever its code', (t) => {
  for (const [code, { exit }] of Object.entries(RULES)) {
    const { envelope } = failureOfJob({ ...jobView, state: 'failed', code, error: 'what it was' })
    t.like(envelope, { code, exit, message: 'what it was' })
  }
  const { envelope } = failureOfJob({
    ...jobView,
    state: 'failed',
    code: 'OF_TOMORROW',
    error: 'what it was',
  })
  t.is(envelope.exit, 1)
})
