/** Starts a real peer from its configuration: opens its ports, composes it, and logs its events. */
import { describeFailure } from '../protocols/errors.ts'
import { keyInLine } from '../protocols/signatures.ts'
import { must } from '../protocols/outcome.ts'
import { completionNames } from './api/completion-names.ts'
import { routineOf } from './base/routine.ts'
import { openPorts } from './open-ports.ts'
import { wallTimeIn, zoneNamed } from './base/config/wall-time.ts'
import { Node } from './compose.ts'
import type { Config } from './base/config/config.ts'
import type { NodeConfig } from './base/config/node-config.ts'
import type { Starting } from './peer.ts'
import { parseBudget, parseQuota, type Quota } from './base/config/quota.ts'
import { refusesOperator } from './toolkit/closed-guests.ts'
import { operatorsOf } from './api/operators.ts'
import { accessWith } from './features/mesh/viewer-tokens.ts'
import { answer } from '../storage/images/answer-promise.ts'
import { CONFIG_BYTES_MAX } from './base/config/config-keys.ts'
import { readAtMost } from './base/files.ts'
import type { Log } from './base/log.ts'
import { VERSION } from './base/version.ts'
import { crashBefore, forgetCrash } from './cluster/data-folder/crash-file.ts'
import { exclusiveOf } from './base/config/device-address.ts'

const GIB = 1024 ** 3

/**
 * @param file The file from which the configuration was read.
 * @throws GodwitError with the reason when the data folder or a port cannot be used.
 */
export async function startPeer(config: Config, log: Log, file?: string): Promise<Starting> {
  const { ports, identity, close } = must(await openPorts(config, log))
  const gone = Promise.withResolvers<string>()
  let httpProblem = ''
  const node = new Node(
    {
      identity,
      version: VERSION,
      labels: config.labels,
      devices: exclusiveOf(config.devices),
      raft: { noVote: mayNotVote(config), uplink: config.raft.uplink, levelMax: config.raft.levelMax },
      limits: {
        rules: config.transfer.limits,
        wallTime: wallTimeIn(config.transfer.timeZone),
        timeZone: () => zoneNamed(config.transfer.timeZone),
      },
      metered: config.metered,
      budget: budgetOf(config),
      capacity: config.witness
        ? { cpus: 0, memoryMiB: 0, diskBytes: 0 }
        : {
            cpus: config.capacity.cpus,
            memoryMiB: config.capacity.memoryMiB,
            diskBytes: config.capacity.diskGiB * GIB,
          },
      torrentListen: config.torrent.listen === 'off' ? '' : config.torrent.listen,
      quota: quotaOf(config),
      storePool: config.store.pool,
      guestAccess: config.guestAccess,
      signers: [...new Set(config.signers.flatMap((line) => keyInLine(line) ?? []))].sort(),
      operatorPort: portOf(config.operatorListen),
      ownPorts: [
        { protocol: 'tcp', port: portOf(config.joinListen) },
        { protocol: 'tcp', port: portOf(config.operatorListen) },
        { protocol: 'udp', port: config.tunnelPort },
        {
          protocol: 'tcp',
          port: Number.parseInt(config.copyPorts),
          last: Number(config.copyPorts.split('-').at(-1)),
        },
      ],
      alerts: ports.alertTargets === undefined ? undefined : config.alerts,
      http: { url: urlOf(config), tokens: config.http.tokens, problem: () => httpProblem },
    },
    {
      ...ports,
      crash: crashBefore(config.dataDir, ports.boot, Date.now()),
      ...(file !== undefined && {
        readConfig: (done) =>
          answer(done, async () => Buffer.from(await readAtMost(file, CONFIG_BYTES_MAX)).toString('base64')),
      }),
    },
    () => gone.resolve(`it has left mesh ${identity.mesh}`),
  )
  const { agreement, binding, bugs, observation } = node.context
  if (binding.mismatch !== undefined)
    log.error({ folder: config.dataDir }, describeFailure({ code: 'DATA_MISMATCH', why: binding.mismatch }))
  const started = new Promise<void>((resolve) => node.start(resolve)).then(() => {
    const { state, why } = binding.view()
    if (state === 'unbound')
      log.warn({ markDir: config.markDir }, `an old copy of the data folder would not be detected: ${why}`)
    else if (binding.isFirst)
      log.info(
        { folder: config.dataDir, markDir: config.markDir },
        'the data folder is bound to this machine',
      )
  })
  return {
    name: identity.peerName,
    started,
    peer: {
      ask: node.ask,
      gone: gone.promise,
      ready: node.ready,
      names: (done) => bugs.runner('completion').run(routineOf(completionNames, node.context), done),
      operators: { ...operatorsOf(node.context), refusesEntry: refusesOperator(node.context) },
      httpProblem: (text) => {
        httpProblem = text
      },
      access: (token) =>
        accessWith(token, config.http.tokens, agreement.mesh.state, ports.secrets, observation.time().nowMs),
      unready: node.unready,
      metrics: (done, ofMesh) =>
        node.context.ports.load(
          () => import('./features/monitoring/metric-values.ts'),
          (loaded) => (loaded.ok ? loaded.value.scrape(node.context, done, ofMesh) : done(loaded)),
        ),
      async loadFollow() {
        const { followEvents } = await import('./features/monitoring/events/follow.ts')
        return (...args) => followEvents(node.context, ...args)
      },
      shutDownGuests: (limits, done) => node.context.vms.power.shutDownHost(limits, done),
      stop: (done) => {
        node.stop(
          () =>
            void close()
              .then(() => forgetCrash(config.dataDir))
              .then(done, done),
        )
      },
    },
  }
}

const portOf = ([address = '']: readonly string[]): number => Number(/\/tcp\/(\d+)/.exec(address)?.[1] ?? 0)

const urlOf = ({ http }: Config): string =>
  http.listen === 'off' ? '' : `${http.certFile === '' ? 'http' : 'https'}://${http.listen}`

function budgetOf({ billingDay: day, monthlyBudget }: Config): NodeConfig['budget'] {
  const bytes = parseBudget(monthlyBudget)
  return bytes === undefined ? undefined : { bytes, day }
}

function quotaOf({ store }: Config): Quota | undefined {
  const quota = parseQuota(store.quota)
  return quota === 'off' ? undefined : quota
}

/**
 * Whether this peer must not be a Raft voter: because of the key `raft.vote`, or because of a host label `no-vote` with
 * any value but `false`. Other tools set that label.
 */
const mayNotVote = ({ raft, labels }: Config): boolean =>
  !raft.vote || (labels['no-vote'] ?? 'false') !== 'false'
