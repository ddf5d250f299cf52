/** What a move has left behind though it is over: processes, files, sockets, and what QEMU still has of it. */
import { readdirSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { names, type Peer } from '../e2e/support.ts'

/** @param home The only host that may have anything of the VM, but for kept copies of its disks. */
export async function leftovers(vm: string, home: Peer, peers: readonly Peer[]): Promise<string[]> {
  return [
    ...peers.flatMap((peer) => [...filesOf(vm, peer, peer === home), ...basesOf(peer)]),
    ...processesOf(vm, home),
    ...(await inQemu(vm, home)),
  ]
}

function filesOf(vm: string, { name, folder }: Peer, isHome: boolean): string[] {
  const kept = join(folder, 'disks', 'kept')
  const partial = [join(folder, 'disks', 'vms'), kept, join(folder, 'disks', 'bases')].flatMap((each) =>
    names(each).filter((file) => file.includes('.partial') || file.includes('.writing')),
  )
  const all = ['machines', 'disks/vms'].filter((each) => names(join(folder, each)).includes(vm))
  return [...partial, ...(isHome ? [] : all)].map((what) => `${name} has ${what}`)
}

/** Base files from which no disk is made. */
function basesOf({ name, folder }: Peer): string[] {
  const used = ['vms', 'kept', 'copies'].flatMap((kind) =>
    names(join(folder, 'disks', kind)).map((each) => textOf(join(folder, 'disks', kind, each, 'disks.json'))),
  )
  return names(join(folder, 'disks', 'bases'))
    .filter((base) => !used.some((text) => text.includes(base.slice(0, 64))))
    .map((base) => `${name} has base ${base}`)
}

function processesOf(vm: string, { folder }: Peer): string[] {
  const all = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => ({ pid, line: textOf(`/proc/${pid}/cmdline`).split('\0') }))
    .filter(({ line }) => line.some((part) => part.includes(vm)))
  const guests = all.filter(({ line }) => /^(.*\/)?(qemu-system|ld-linux)/.test(line[0] ?? ''))
  return [
    ...(guests.length === 1 ? [] : [`${guests.length} QEMUs`]),
    ...all
      .filter(({ line }) => !line.some((part) => part.includes(folder)))
      .map(({ pid, line }) => `process ${pid}: ${line.join(' ').slice(0, 100)}`),
  ]
}

const textOf = (path: string): string => {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

type Node = { readonly 'node-name': string; readonly 'dirty-bitmaps'?: readonly { readonly name: string }[] }

/** Asks through the peer (launcher.mjs), because QEMU serves one client at a time. */
async function inQemu(vm: string, { config }: Peer): Promise<string[]> {
  const commands = ['query-block-exports', 'query-jobs', 'query-named-block-nodes']
  const socket = connect(config.replace(/yaml$/, 'steps/qemu.sock'))
  socket.end(JSON.stringify({ vm, commands }))
  const [exports, jobs, nodes] = (await json(socket)) as [{ id: string }[], { id: string }[], Node[]]
  const bitmaps = nodes.flatMap((node) =>
    (node['dirty-bitmaps'] ?? []).map(({ name }) => `${node['node-name']} ${name}`),
  )
  // One for each disk shows what has changed since its newest image: the next move sends no more than that.
  const known = new Set<string>()
  const isExtra = (bitmap: string): boolean => {
    const [node = '', name = ''] = bitmap.split(' ')
    const isFirst = name.startsWith('godwit-since-') && !known.has(node)
    known.add(node)
    return !isFirst
  }
  return [
    ...exports.map(({ id }) => `export ${id}`),
    ...jobs.map(({ id }) => `job ${id}`),
    ...bitmaps.filter(isExtra).map((bitmap) => `bitmap ${bitmap}`),
    ...nodes
      .filter(({ 'node-name': name }) => /^moving-|-frozen$/.test(name))
      .map((n) => `node ${n['node-name']}`),
  ]
}
