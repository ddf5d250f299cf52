/** `peer sleep` and `peer wake`. */
import { type Command, OWN } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { follow } from '../../waits/job.ts'
import type { Session } from '../../session.ts'
import { DETACH, finish, JOB_TIMEOUT, showStarted } from '../job.ts'
import { PEER_OR_SELF } from '../arguments.ts'

/** The timeout of the request that creates the job. */
const START_MS = 60_000

export const SLEEP_COMMANDS: readonly Command[] = [
  {
    name: 'peer sleep',
    summary: 'Suspend or power off a host until it is needed',
    about:
      'Its VMs move to other hosts of its site, which also take over its votes and the data that only it has. Then it runs the ' +
      'sleep.command of its own configuration. A policy puts a host to sleep only after a wake of it has succeeded.',
    arguments: [PEER_OR_SELF],
    options: [
      { flags: '--test', summary: 'wake it again at once, to prove that this works' },
      DRY_RUN,
      DETACH,
    ],
    examples: [
      ['peer sleep crane --dry-run', 'what it would hand over, and which peers could wake it'],
      ['peer sleep crane --test', 'while somebody is near its power button'],
      ['peer sleep crane', 'until godwit peer wake crane, or until its site needs it'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: (session) => order(session, 'peer.sleep', { test: session.has('test') }),
  },
  {
    name: 'peer wake',
    summary: 'Wake a host that sleeps',
    about: 'Peers of its site send Wake-on-LAN packets, or run their sleep.wakeCommand, until it answers.',
    arguments: [PEER_OR_SELF],
    options: [DRY_RUN, DETACH],
    examples: [
      ['peer wake crane', 'and wait until it can take VMs'],
      ['peer wake crane --detach', 'print the id of the job'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: (session) => order(session, 'peer.wake', {}),
  },
]

async function order(session: Session, method: 'peer.sleep' | 'peer.wake', more: object): Promise<number> {
  const params = { name: session.word('peer'), dryRun: session.has('dryRun'), ...more }
  const answered = await session.ask(method, params, Math.min(session.timeoutMs, START_MS))
  const { job, peer, site } = answered.value
  if (params.dryRun) {
    await session.show('sleep-plan', answered)
    return 0
  }
  if (session.has('detach')) return showStarted(session, { job })
  const here = await session.get('status')
  if (method === 'peer.wake' || here.peer !== peer || here.site !== site) return finish(session, job)
  // The peer that this command talks to is the one going to sleep, so the job is followed only until that peer starts
  // stopping.
  let isStopping = false
  const end = await follow(session, job, {
    see: ({ phase }) => (isStopping = phase === 'stopping'),
    isOver: () => isStopping,
  })
  if (!isStopping && 'exit' in end) return end.exit
  session.note(
    `${peer} has handed everything over, and goes to sleep now. On another peer: godwit job watch ${job}`,
  )
  return showStarted(session, { job })
}
