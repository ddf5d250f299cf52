/** `doctor`: what is wrong with this host, and what to do about it. */
import type { Facts } from '../doctor/checks.ts'
import type { Finding } from '../doctor/finding.ts'
import type { Command } from '../command.ts'
import { CONFIG_OPTIONS } from '../config-options.ts'
import type { Session } from '../session.ts'
import { INTERRUPTED } from '../failures.ts'
import { usage } from '../failures.ts'

export const DOCTOR: Command = {
  name: 'doctor',
  group: 'Watch',
  worksOn: 'the host that it checks',
  summary: 'Check this host and its peer, and say what to do about each problem',
  about:
    'Works before `godwit init`, too. Checks QEMU and its user, KVM, bridges, ports, whether other peers can connect, the clock, the disk, its encryption and names. ' +
    'With --move it also moves a tiny guest to another peer and back while it runs, and removes it again. ' +
    'Exits with 1 if there is a problem, and with 0 if there are only warnings.',
  options: [
    {
      flags: '--move <peer>',
      summary: 'prove that running guests move to this peer and back',
      complete: 'peer',
    },
    {
      flags: '--nic <kind>',
      summary: 'with --move: a NIC for its guest, as for vm create: bridge=br0',
      repeat: true,
    },
    {
      flags: '--bundle <file>',
      summary:
        'write what a bug report needs into this .tar.gz instead, with a CPU profile and without secrets',
      file: 'written',
    },
    { flags: '--host <peer>', summary: 'with --bundle: of this peer, through the mesh', complete: 'peer' },
    ...CONFIG_OPTIONS,
  ],
  examples: [
    ['doctor', 'each finding, and what to do'],
    ['doctor --bridge br0 --data-dir /srv/godwit', 'before godwit init with the same options'],
    ['doctor --move mast', 'and whether a running guest moves to mast and back'],
    ['doctor --bundle report.tar.gz --host hill/mast', 'for a bug report about mast'],
    ['doctor -o json', 'as JSON'],
  ],
  timeout: '15s',
  run: diagnose,
}

async function diagnose(session: Session): Promise<number> {
  const bundle = session.text('bundle')
  const host = session.text('host')
  if (bundle === undefined && host !== undefined) usage('--host needs --bundle')
  if (bundle !== undefined && session.text('move') !== undefined) usage('--bundle excludes --move')
  if (bundle !== undefined) return (await import('../doctor/bundle.ts')).writeBundle(session, bundle, host)
  const { config } = await session.readConfig()
  const [{ findingsOf }, { factsOf }] = await Promise.all([
    import('../doctor/checks.ts'),
    import('../doctor/facts.ts'),
  ])
  const facts = await factsOf(session, config)
  const moved = await moveTo(session, facts.peer)
  const findings = [...findingsOf(facts), ...moved.findings]
  // The table ignores the terminal's width, so that the findings of the checks are not truncated.
  const output = { ...session.output, width: undefined }
  await session.showItem('finding', findings, output)
  if (output.format === 'table')
    for (const { check, next } of findings) if (next !== '') session.note(`${check}: ${next}`)
  if (moved.isInterrupted) return INTERRUPTED
  return findings.some(({ state }) => state === 'problem') ? 1 : 0
}

async function moveTo(
  session: Session,
  own: Facts['peer'],
): Promise<{ findings: Finding[]; isInterrupted?: boolean }> {
  const to = session.text('move')
  if (to === undefined && session.list('nic').length > 0) usage('--nic needs --move')
  if (to === undefined) return { findings: [] }
  if (typeof own === 'object') return (await import('../doctor/move.ts')).tryMove(session, to)
  const next = own === 'new' ? 'godwit init, or godwit join' : 'systemctl start godwit'
  return {
    findings: [{ check: 'move', state: 'problem', found: 'a move needs a running peer on this host', next }],
  }
}
