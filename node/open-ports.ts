/**
 * Opens the real ports of a peer for compose.ts. Besides node/cluster/data-folder/init.ts, only this file imports
 * adapters. The ports are closed in the reverse order of opening.
 */
import { readFileSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { systemClock } from './base/system-clock.ts'
import { describeFailure, type Failure, failureOf, GodwitError } from '../protocols/errors.ts'
import { type JoinListenerConfig, openJoinListener } from '../protocols/libp2p/join-listener.ts'
import { newPrivateKey, peerIdOf, publicKeyIn, seedOf } from '../protocols/libp2p/identity.ts'
import { openNetwork } from '../protocols/libp2p/node.ts'
import { Shaper } from '../protocols/libp2p/shaper.ts'
import { failed, must, ok, type Outcome, refuseIf } from '../protocols/outcome.ts'
import { openBackups } from '../storage/backup/peer-backups.ts'
import { openBlockLists } from '../storage/files/manifests/block-list-store.ts'
import { watchSlowness } from './base/slowness.ts'
import { blockWork } from '../storage/files/workers/block-work.ts'
import { PieceHashes } from '../migration/gateway/piece-hashes.ts'
import { openGateway } from '../migration/gateway/gateway.ts'
import { openChunkStore } from '../storage/files/chunks/chunk-store.ts'
import { segmentBytesFor } from '../storage/files/chunks/segments.ts'
import { readFrameKeys } from '../storage/files/chunks/frame-keys.ts'
import { openManifestStore } from '../storage/files/manifests/manifest-store.ts'
import { openJournalCopies } from '../storage/hypercore/copies.ts'
import { openJournal } from '../storage/hypercore/journal.ts'
import { type LevelHistory, openHistory } from '../storage/level/history-store.ts'
import { key } from '../storage/keyspace.ts'
import { HeldPoints } from './features/points/host/held-points.ts'
import type { LevelStore } from '../storage/level/store.ts'
import { type Identity, leftMesh, knownPeersIn } from '../storage/records.ts'
import { type PlacementProgram, PROGRAM_BYTES_MAX, PROGRAM_MS } from './placement/policy/program.ts'
import { checkStore } from './cluster/data-folder/binding-check.ts'
import { type NetworkPorts, isolatedPorts } from './cluster/data-folder/isolated-ports.ts'
import { openMark } from './cluster/data-folder/outside-mark.ts'
import { refusesTrial } from './cluster/data-folder/trial-check.ts'
import { targetsOf } from './observation/alerts/targets.ts'
import type { Config } from './base/config/config.ts'
import type { Ports } from './ports.ts'
import { nextBoot, privateKeyOf, withOwnFolder } from './cluster/data-folder/open.ts'
import { dice, secrets } from './cluster/data-folder/dice.ts'
import type { JoinListener } from './drivers/network/join-listener.ts'
import { LoopDelays } from './base/loop-delays.ts'
import type { Vitals } from './observation/counters.ts'
import { imageFiles } from './drivers/image-files.ts'
import { type EventLog, eventLog } from './base/events/event-log.ts'
import type { Log } from './base/log.ts'
import { allowBridges } from './drivers/network/bridges.ts'
import { routersOnDemand } from './drivers/network/linux/routers-on-demand.ts'
import { tunnelsOnDemand } from './drivers/network/linux/tunnels-on-demand.ts'
import { GuestAccess } from './drivers/guest-access/guest-access.ts'
import { carryLogs } from './drivers/guest-access/log-carrying.ts'
import { MovedLogs } from './drivers/guest-access/moved-logs.ts'
import { type ContainerDriver, containerDriver } from './drivers/container/driver.ts'
import { openPools, type Room } from './drivers/common/pools.ts'
import { LoopbackGuard } from './drivers/common/loopback-guard.ts'
import { turnsByKey } from './drivers/common/waits.ts'
import { mergeSizesOf } from './drivers/qemu/disks/merging/policy.ts'
import { openQemu } from './drivers/qemu/driver.ts'
import { qemuImageReader } from './drivers/qemu/image-reader.ts'
import { beginLineage } from './cluster/data-folder/lineage.ts'
import { webListenerOf } from './cluster/data-folder/web-listener.ts'
import { snapshotFiles } from './cluster/data-folder/snapshot-files.ts'
import { openUserData } from './vm/user-data/user-data-files.ts'
import { procFacts } from './observation/proc.ts'
import type { Driver } from './drivers/driver.ts'
import { Drivers } from './drivers/drivers.ts'
import { hostSwitch } from './drivers/power/host-switch.ts'
import { answer } from '../storage/images/answer-promise.ts'
import { exclusiveOf } from './base/config/device-address.ts'
import { offersOf } from './drivers/common/host-offers.ts'
import { Links } from './drivers/common/links.ts'
import { LAN } from './vm/host-offers.ts'

export type OpenPorts = {
  readonly ports: Ports & { readonly heldPoints: HeldPoints }
  readonly identity: Identity
  readonly close: () => Promise<void>
}

export function openPorts(config: Config, log: Log): Promise<Outcome<OpenPorts>> {
  const closers: (() => Promise<void>)[] = []
  const close = async (): Promise<void> => {
    for (const each of closers.splice(0).toReversed()) await each()
  }
  const heldPoints = new HeldPoints()
  const takePoint = (at: string, value: Uint8Array): boolean => {
    const isPoint = at.startsWith(key('point'))
    if (isPoint) heldPoints.recover(value)
    return isPoint
  }
  const open = async (store: LevelStore, identity: Identity): Promise<OpenPorts> => {
    const left = leftMesh(store)
    if (left !== undefined) throw new GodwitError({ code: 'DATA_LEFT', folder: config.dataDir, mesh: left })
    refuseIf(await whyNoTrial(config, store, identity))
    const ports = await openAll(config, log, store, identity, closers).catch(async (error: unknown) => {
      await close()
      throw error
    })
    closers.unshift(() => store.close())
    return { ports: { ...ports, heldPoints }, identity, close }
  }
  return withOwnFolder(config, open, takePoint)
}

/** Returns why this release must not start, if a fleet of hosts is trying it out. */
async function whyNoTrial(
  config: Config,
  store: LevelStore,
  identity: Identity,
): Promise<Failure | undefined> {
  if (config.upgrade.signers.length === 0) return undefined
  const upgrades = (await import('./drivers/common/package-upgrades.ts')).packageUpgrades(config)
  return upgrades && refusesTrial(upgrades, store, identity)
}

async function openAll(
  config: Config,
  log: Log,
  store: LevelStore,
  identity: Identity,
  closers: (() => Promise<void>)[],
): Promise<Ports> {
  const folder = (name: string): string => join(config.dataDir, name)
  const privateKey = privateKeyOf(config.dataDir, newPrivateKey)
  if (peerIdOf(privateKey) !== identity.peer)
    throw new GodwitError({
      code: 'DATA_CORRUPT',
      what: folder('identity.key'),
      why: `it is not the key of ${identity.peer}`,
    })
  const keys = must(await readFrameKeys(config.store.keyFiles))
  const pools = await openPools({
    dataDir: config.dataDir,
    paths: config.pools,
    capacitiesGiB: config.capacity.pools,
  })
  closers.push(async () => pools.forEach((pool) => pool.close()))
  const host = procFacts({ folder: config.dataDir })
  const storePool = pools.find(({ name }) => name === config.store.pool)
  const storeDisk = (): Room => storePool?.room() ?? host.disk()
  const measureStoreDisk = (done: () => void): void =>
    storePool === undefined ? done() : void storePool.refreshRoom().then(done)
  const chunks = must(
    await openChunkStore(folder('chunks'), {
      keys,
      segmentBytesMax: segmentBytesFor(storeDisk().totalBytes),
      pools: {
        folder: folder('pools'),
        next: storePool?.name,
        use: (name) => pools.find((pool) => pool.name === name)?.forChunks(),
      },
    }),
  )
  closers.push(() => chunks.close())
  const manifests = must(await openManifestStore(folder('manifests'), folder('chunks')))
  const lists = must(await openBlockLists(folder('manifests')))
  const boot = must(await nextBoot(store))
  const journal = openJournal({ folder: folder('journal'), seed: seedOf(privateKey), boot })
  closers.push(() => journal.close())
  const copies = openJournalCopies({
    folder: folder(join('journal', 'copies')),
    keyOf: publicKeyIn,
    wallMs: () => Date.now(),
  })
  closers.push(() => copies.close())
  const clock = systemClock(log)
  const events = eventLog({ clock, journal, log })
  const note = (text: string): void => events.record('host-note', { peer: identity.peerName, text })
  const alertTargets = await targetsOf(config.alerts)
  const checks = await hostChecksOf(config, events, identity.peerName)
  for (const pool of pools)
    pool.followLacks((lacks) =>
      events.record('pool-limited', { peer: identity.peerName, pool: pool.name, lacks: lacks.join() }),
    )
  if (checks !== undefined) closers.push(checks.close)
  const traces =
    config.traces.endpoint === 'off'
      ? undefined
      : (await import('./observation/traces/collector.ts')).openTraces(config.traces, identity, note)
  if (traces !== undefined) closers.push(traces.close)
  const history = await historyIn(folder('history'), note)
  if (history !== undefined) closers.push(() => history.close())
  // Empty the scratch folder, in which a crash may have left files.
  await rm(folder('scratch'), { recursive: true, force: true })
  await mkdir(folder('scratch'), { recursive: true })
  const reader = qemuImageReader(folder('scratch'))
  const stores = { chunks, manifests, lists, level: config.store.level }
  const pieces = await PieceHashes.open(folder('gateway/published'), (image) => manifests.has(image))
  const isPublisher = config.torrent.listen !== 'off'
  const images = imageFiles(reader, stores, lists, isPublisher ? pieces : undefined)
  // All bulk transfers share one shaper, so that the rate limits apply to their sum.
  const shaper = new Shaper()
  const gateway = await openGateway(folder('gateway'), {
    chunks,
    manifests,
    pieces,
    shaper,
    importFile: (...file) => images.import(...file),
  })
  closers.push(() => gateway.close())
  const backups = openBackups(config.dataDir, identity.peer, stores, { shaper })
  closers.push(() => backups.close())
  const tunnels = tunnelsOnDemand({
    folder: folder('tunnels'),
    self: identity.peer,
    port: config.tunnelPort,
    note,
  })
  closers.push(() => tunnels.close())
  const routers = routersOnDemand({
    peer: identity.peer,
    seed: seedOf(privateKey),
    keysFolder: folder('laptop-keys'),
    underlay: tunnels,
  })
  closers.push(() => routers.close())
  if (process.getuid?.() === 0) await allowBridges(config.bridges, note)
  const loopback = await openLoopbackGuard(config, events, note)
  closers.push(() => loopback.close())
  const starts = turnsByKey<string>()
  const links = new Links({
    peer: identity.peer,
    lan: config.lan,
    projects: config.offeredTo[LAN] ?? [],
    guests: () => drivers.access,
    note,
  })
  closers.push(() => links.close())
  const mergeSizes = mergeSizesOf(config.store.mergeAfter, config.store.mergeStep)
  const connectQemu = await openQemu(
    {
      folder: config.dataDir,
      accelerator: config.driver,
      note,
      stores: { ...stores, pools, mergeSizes, runningGuest: (vm) => container.runningGuest(vm) },
      taps: routers,
      listen: config.listen,
      copyPorts: config.copyPorts,
      devices: exclusiveOf(config.devices),
      folders: config.folders,
      links,
      loopback,
      starts,
      beforeStart: () => container.leaveMemory(),
    },
    closers,
  )
  const programs: Record<string, Driver> = {}
  for (const [runtime, program] of Object.entries(config.runtimes)) {
    const { openProgram } = await import('./drivers/program/driver.ts')
    const driver = await openProgram({ runtime, program, folder: folder(join('runtimes', runtime)) })
    closers.push(() => driver.close())
    programs[runtime] = driver
  }
  const outside = openMark(config, identity)
  // If the data folder fails its check against the mark file outside it, the folder may be a copy whose peer runs on
  // another machine. The network then stays closed, so that nothing is sent in that peer's name.
  const isHeld = checkStore(store, outside.found, outside.facts).kind === 'mismatch'
  const openNetworkPorts = async (): Promise<NetworkPorts> => {
    const web = await webListenerOf(config.webSocket)
    closers.push(async () => web?.close())
    const opened = await openNetwork({
      privateKey,
      web,
      lineage: beginLineage(store, dice),
      listen: config.listen,
      bulkListen: config.bulkListen.filter((address) => address !== 'off'),
      announce: config.announce,
      meshId: identity.mesh,
      mdns: config.mdns,
      shaper,
      pacesBulk: config.transfer.yield,
      peers: new Map(knownPeersIn(store).map(({ id, addresses }) => [id, addresses])),
      log: (text: string) => log.debug({}, text),
    })
    closers.push(() => opened.close())
    const { broadcast, directory, meter, strangers } = opened
    const joinListener = joinListenerOf(config, { privateKey, web }, log, closers)
    return { transport: opened.transport, broadcast, directory, meter, joinListener, strangers }
  }
  const network = isHeld ? isolatedPorts(identity.peer, clock) : await openNetworkPorts()
  const { transport } = network
  const blocks = { lists, work: blockWork }
  const name = `${identity.siteName}/${identity.peerName}`
  const qemu = connectQemu({ transport, clock, dice, blocks })
  const reservedMemoryMiB = config.witness ? 0 : config.capacity.reservedMemoryMiB
  const container: ContainerDriver = containerDriver(qemu, {
    folder: config.dataDir,
    folders: config.folders,
    devices: config.devices,
    links,
    memory: { allMiB: config.capacity.memoryMiB - reservedMemoryMiB, held: () => drivers.heldMemory() },
    stores,
    taps: routers,
    loopback,
    starts,
  })
  closers.push(() => container.close())
  const offered = () => ({ ...offersOf(config), ...links.abilities() })
  const drivers: Drivers = new Drivers({ qemu, container, ...programs }, { offered, reservedMemoryMiB })
  const guests = drivers.access
  const logs = new MovedLogs({ transport, guests, name, wallMs: () => clock.wallMs() })
  carryLogs(drivers.guests, logs)
  const newTicket = (): string => Buffer.from(secrets.make()).toString('hex').slice(0, 32)
  return {
    ...network,
    clock,
    outside,
    dice,
    tunnels,
    routers,
    boot: readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim(),
    store,
    chunks,
    manifests,
    blocks,
    ...(history && { loadHistory: history }),
    events,
    journal,
    copies,
    drivers,
    guestAccess: new GuestAccess({ clock, transport, events, guests, logs, newTicket }),
    snapshots: snapshotFiles(),
    userData: openUserData(folder('user-data')),
    images,
    gateway,
    backups,
    power: hostSwitch(config.sleep),
    host: { ...host, storeDisk, measureStoreDisk, ...(checks && { failedChecks: checks.failed }) },
    diagnose: (profileMs, done) =>
      answer(done, async () => (await import('./observation/diagnosis.ts')).diagnose(config, profileMs)),
    vitals: vitalsOf(),
    watchSlowness,
    ...(traces && { spans: traces.spans }),
    ...(alertTargets.length > 0 && { alertTargets }),
    ...(config.placement.command.length > 0 && {
      placementProgram: placementProgram(config.placement.command),
    }),
    ...(config.upgrade.signers.length > 0 && {
      upgrades: (await import('./drivers/common/package-upgrades.ts')).packageUpgrades(config, images),
    }),
    callUrl: (url, done) =>
      answer(done, async () => (await import('./observation/alerts/webhook.ts')).callUrl(url)),
    load: (module, done) => answer(done, async () => module()),
    secrets: {
      ...secrets,
      keys: (done) =>
        answer(done, async () => {
          const { openingKeyOf, sealingKeyOf } = await import('../protocols/libp2p/sealing-keys.ts')
          return { own: openingKeyOf(privateKey), of: sealingKeyOf }
        }),
    },
  }
}

async function openLoopbackGuard(
  { copyPorts, dataDir, loopbackPorts }: Config,
  events: EventLog,
  note: (text: string) => void,
): Promise<LoopbackGuard> {
  const guard = new LoopbackGuard({
    dataDir,
    copyPorts,
    loopbackPorts,
    note,
    onRefused: (refusal) => events.record('vm-loopback-refused', refusal),
  })
  await guard.open()
  return guard
}

async function hostChecksOf({ hostChecks, hostCheckSeconds }: Config, events: EventLog, peer: string) {
  if (Object.keys(hostChecks).length === 0) return undefined
  const { runHostChecks } = await import('./drivers/common/host-checks.ts')
  return runHostChecks(hostChecks, hostCheckSeconds * 1_000, ({ name: check, state, why }) => {
    if (state === 'ok') events.record('host-check-passed', { peer, check })
    else events.record('host-check-failed', { peer, check, state, why })
  })
}

/** Opens the store of the load history. A failure is only noted, because a peer can run without its history. */
async function historyIn(folder: string, note: (text: string) => void): Promise<LevelHistory | undefined> {
  const opened = await openHistory(folder)
  if (!opened.ok) {
    note(`no history of load is kept: ${describeFailure(opened.failure)}`)
    return undefined
  }
  const { damaged } = opened.value
  if (damaged !== undefined) note(`the history of load was damaged, and starts again: ${damaged}`)
  return opened.value
}

/** Returns a function that measures this process. Its event loop delays cover the time since its last call. */
function vitalsOf(): () => Vitals {
  const delays = new LoopDelays()
  const startSeconds = Date.now() / 1_000 - process.uptime()
  return () => {
    const { user, system } = process.cpuUsage()
    return {
      residentBytes: process.memoryUsage.rss(),
      cpuSeconds: (user + system) / 1e6,
      startSeconds,
      loopDelaySeconds: delays.take(),
      longestTurnSeconds: delays.longestSeconds(),
    }
  }
}

/** The join listener is announced one port above the peer's address, like its default port. */
const announcedJoinListener = (config: Config): string[] =>
  config.announce.map((address) =>
    address.replace(/\/tcp\/(\d+)/, (_, port: string) => `/tcp/${Number(port) + 1}`),
  )

function joinListenerOf(
  config: Config,
  own: Pick<JoinListenerConfig, 'privateKey' | 'web'>,
  log: Log,
  closers: (() => Promise<void>)[],
): JoinListener {
  type Opened = Awaited<ReturnType<typeof openJoinListener>>
  let joinListener: Promise<Opened> | undefined
  let addresses: string[] = []
  const close = async (): Promise<void> => {
    const closing = joinListener
    joinListener = undefined
    await closing?.then((each) => each.close()).catch(() => {})
  }
  closers.push(close)
  return {
    open(handler, done) {
      joinListener ??= openJoinListener({
        ...own,
        listen: config.joinListen,
        announce: announcedJoinListener(config),
        handler: (from, hello, remoteAddress, reply) => {
          log.info(
            { peer: from, site: hello.site, name: hello.name, from: remoteAddress },
            'a peer asks to join',
          )
          handler(from, hello, reply)
        },
      })
      joinListener.then(
        (opened) => {
          addresses = opened.addresses()
          done(ok(undefined))
        },
        (error: unknown) => {
          joinListener = undefined
          done(failed(failureOf(error)))
        },
      )
    },
    close: () => void close(),
    addresses: () => addresses,
  }
}

const placementProgram =
  (argv: readonly string[]): PlacementProgram =>
  (input, done) =>
    void import('./base/program.ts')
      .then(({ runProgram }) =>
        runProgram(argv, { input, timeoutMs: PROGRAM_MS, outputBytesMax: PROGRAM_BYTES_MAX }),
      )
      .then(
        (output) => done({ output }),
        (error: Error) => done({ fault: error.message }),
      )
