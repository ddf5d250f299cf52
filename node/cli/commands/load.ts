/** `top` and `history`: the load of VMs and hosts, now and earlier. */
import type { HistoryView, SeriesView } from '../../rpc/views.ts'
import type { LoadAt, LoadLine } from '../columns/load.ts'
import type { Command } from '../command.ts'
import { usage } from '../failures.ts'
import { durationOf, type Session } from '../session.ts'
import { watch } from '../output/watch.ts'

export const LOAD_COMMANDS: readonly Command[] = [
  {
    name: 'top',
    group: 'Watch',
    guesses: ['stats'],
    summary: 'Show the load of all VMs and hosts of the mesh, those that use most CPU first',
    about:
      'On a terminal it is refreshed until Ctrl-C. Hosts measure every 10 s. CPU and memory are in percent of what the VM or host ' +
      'has; steal is the time for which it waited for a CPU.',
    options: [{ flags: '--once', summary: 'print it once, also on a terminal' }],
    examples: [
      ['top', 'until Ctrl-C'],
      ['top --once --filter kind=vm --limit 5', 'the five busiest VMs'],
      ['top -o json', 'as JSON, once'],
    ],
    lists: true,
    timeout: '10s',
    run: top,
  },
  {
    name: 'history',
    group: 'Watch',
    summary: 'Show the load of VMs and hosts over time',
    about:
      'Each host keeps 10 s values for a day, 5 min for a month and hours for two years, of itself and its VMs. A VM that has moved ' +
      'has one line, as long as its earlier hosts are reachable.',
    arguments: [
      {
        name: 'name',
        summary: 'a VM or a peer, to show all that is measured; without it, all of them',
        optional: true,
        complete: 'vm',
      },
    ],
    options: [
      { flags: '--since <duration>', summary: 'how far back: 30m, 24h, 90d', otherwise: '24h' },
      { flags: '--until <time>', summary: 'end of that time: 2026-11-21T12:00:00Z', otherwise: 'now' },
      { flags: '--step <duration>', summary: 'time between two values', otherwise: 'for about 50 values' },
    ],
    examples: [
      ['history', 'all VMs and hosts in the last day'],
      ['history web --since 7d', 'a VM in the last week'],
      ['history web --since 1h --step 10s -o csv', 'for a spreadsheet'],
    ],
    lists: true,
    timeout: '10s',
    run: history,
  },
]

async function top(session: Session): Promise<number> {
  const isPicture = session.io.stdoutTty && session.isText
  if (session.has('watch') || (isPicture && !session.has('once'))) return watch(session, 'top', 'load')
  await session.print('load', 'top')
  return 0
}

async function history(session: Session): Promise<number> {
  if (session.has('watch')) usage('--watch: type godwit top to follow the load')
  const isWhole = session.isJson || session.output.format === 'yaml'
  const { filters, labels } = session.selection()
  if (isWhole && filters.length + labels.length > 0)
    usage('--filter and --label select rows, and JSON and YAML have the whole history: use -o csv')
  const name = session.words['name'] ?? ''
  const [since, until, step] = ['since', 'until', 'step'].map((option) => session.text(option))
  const answered = await session.ask('history', {
    ...(name !== '' && { name }),
    hours: durationOf('--since', since ?? '24h') / 3_600_000,
    until,
    ...(step !== undefined && { stepSeconds: Math.ceil(durationOf('--step', step) / 1_000) }),
  })
  const view = answered.value
  if (isWhole) await session.show('history', answered)
  else if (name !== '') {
    const rows = valuesOf(view).filter((row) => !session.output.isBrief || isMeasured(row))
    await session.show('load-at', { ...answered, value: rows })
  } else await session.show('load-line', { ...answered, value: await linesOf(session, view) })
  if (view.missing.length > 0)
    session.note(`warning: without the part of ${view.missing.join(', ')}: no answer`)
  return 0
}

const isMeasured = (row: LoadAt): boolean => Object.values(row).some((value) => typeof value === 'number')

/** Converts the history of one VM or host to a row for each time, newest last. */
function valuesOf({ endsAt, hosts, stepSeconds, vms }: HistoryView): LoadAt[] {
  const [series = {}] = [...Object.values(vms), ...Object.values(hosts)]
  const points = Math.max(0, ...Object.values(series).map((values) => values?.length ?? 0))
  const endMs = Date.parse(endsAt)
  return Array.from({ length: points }, (_, at) => {
    const value = (measure: keyof SeriesView): number | null => series[measure]?.[at] ?? null
    return {
      at: new Date(endMs - (points - at) * stepSeconds * 1_000).toISOString(),
      cpu: value('cpu'),
      memory: value('memory'),
      steal: value('steal'),
      diskRead: value('diskRead'),
      diskWritten: value('diskWritten'),
      received: value('received'),
      sent: value('sent'),
    }
  })
}

/** Returns a row for each host and VM in the history. Deleted VMs are left out, because their names are not known. */
async function linesOf(session: Session, { hosts, vms }: HistoryView): Promise<LoadLine[]> {
  const peers = await session.get('peer.list')
  const machines = await session.get('vm.list', { whole: true })
  const lines = (
    kind: LoadLine['kind'],
    known: readonly { readonly id: string; readonly name: string; readonly site: string }[],
    all: HistoryView['vms'],
  ): LoadLine[] =>
    known.flatMap(({ id, name, site }) => {
      const series = all[id]
      return series === undefined
        ? []
        : [{ kind, id, name, site, cpu: series.cpu ?? [], memory: series.memory ?? [] }]
    })
  return [...lines('host', peers, hosts), ...lines('vm', machines, vms)]
}
