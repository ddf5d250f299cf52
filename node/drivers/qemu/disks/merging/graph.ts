/**
 * Changes the block graph of a running QEMU when the files of a disk change (../files/layers.ts). QEMU cannot rename a
 * node, so the top node has a new name after each freeze, and callers find it with `topOf`:
 *
 *   disk0 ─▶ base      ──freeze──▶      disk0-top1 ─▶ disk0 ─▶ base      ──relink──▶      disk0-top1 ─▶ disk0-under<…> ─▶ base
 *
 * Both steps may be repeated. Each holds the guest's requests for some milliseconds.
 */
import { randomBytes } from 'node:crypto'
import { nextPath } from '../files/changed-overlays.ts'
import { type Action, bitmapAction, type DiskNode, nodesOf, topOf } from '../captures/dirty-bitmaps.ts'
import { NEXT, type RunningGuest, SENT, SINCE } from '../captures/frozen-disks.ts'
import { FINE, nameAfterFreeze } from '../captures/point-bitmaps.ts'
import { accessToRead, accessToWrite, tryingRing } from '../files/file-access.ts'
import { backingNode, fileNode, overlayNode } from '../../layouts/parts.ts'
import { IS_NOTED } from '../../pairing/noted-blocks.ts'

/**
 * The process that writes a disk, for a guest, a container or a synchronous copy. `options` holds additional options
 * for its top block nodes.
 */
export type Writer = Pick<RunningGuest, 'lend' | 'qmp'> & { readonly options?: object }

/** Switches QEMU's writes to the new top overlay at `path`, whose header names `frozen` as its backing file. */
export async function freeze(
  { lend, options, qmp }: Writer,
  slot: number,
  path: string,
  frozen: string,
): Promise<void> {
  const nodes = await nodesOf(qmp)
  const old = topOf(nodes, slot)
  if (old.image['backing-filename'] === frozen) return
  const name = `disk${slot}-top${/\.(\d+)\./.exec(frozen)?.[1]}`
  if (!nodes.some((node) => node['node-name'] === name)) {
    const add = (lent: string): Promise<void> =>
      tryingRing(async (hasRing) => {
        const file = fileNode(name, { path: lent, ...(await accessToWrite(path, hasRing)) })
        await qmp.execute('blockdev-add', { ...overlayNode(name, file), ...options, backing: null })
      })
    await lend(path, add, 'to keep')
  }
  const snapshot = { type: 'blockdev-snapshot', data: { node: old['node-name'], overlay: name } }
  const { added, merged } = carrying(old, name)
  // The dirty bitmaps are filled after the switch to the new overlay, because an I/O thread may complete a write to the
  // old overlay between two actions.
  await qmp.execute('transaction', { actions: [...added, snapshot, ...merged] })
}

/**
 * Returns the actions that carry dirty bitmaps over to the new top node. A standby needs its bitmaps, a move needs the
 * changes since the image that it has sent, and a delta needs the changes since the previous recovery point. The next
 * image needs no bitmap, because the new overlay has only the writes since the freeze.
 */
function carrying(
  { 'node-name': node, 'dirty-bitmaps': all }: DiskNode,
  top: string,
): Record<'added' | 'merged', Action[]> {
  const names = all.filter(({ inconsistent }) => !inconsistent).map(({ name }) => name)
  const sources = new Map<string, string[]>()
  for (const name of names) {
    if (IS_NOTED.test(name) || name.startsWith(SENT)) sources.set(name, [name])
    if (name.startsWith(SINCE))
      sources.set(SENT + name.slice(SINCE.length), [name, ...names.filter((each) => each === NEXT)])
    const ofPoint = nameAfterFreeze(name)
    if (ofPoint !== undefined) sources.set(ofPoint, [name])
  }
  const optionsOf = (target: string): object =>
    nameAfterFreeze(target) ? FINE : { persistent: IS_NOTED.test(target) }
  return {
    added: [...sources.keys()].map((target) => bitmapAction('add', top, target, optionsOf(target))),
    merged: [...sources].map(([target, from]) => ({
      type: 'block-dirty-bitmap-merge',
      data: { node: top, target, bitmaps: from.map((name) => ({ node, name })) },
    })),
  }
}

/**
 * Makes QEMU reopen the files under the top overlay, and close the previous backing files.
 * @param frozen The path of the frozen overlay, or undefined once it is merged.
 */
export async function relink(
  { lend, options, qmp }: Writer,
  slot: number,
  frozen: string | undefined,
  base: string,
): Promise<void> {
  const under = `disk${slot}-under${randomBytes(4).toString('hex')}`
  const add = (files: readonly { path: string; lent: string }[], more: object = {}): Promise<void> =>
    tryingRing(async (hasRing) => {
      const opened = files.map(async ({ lent, path }) => ({
        path: lent,
        ...(await accessToRead(path, hasRing)),
      }))
      await qmp.execute('blockdev-add', {
        ...backingNode(await Promise.all(opened)),
        ...more,
        'node-name': under,
      })
    })
  const open = (lentBase: string): Promise<unknown> => {
    const last = { path: base, lent: lentBase }
    if (frozen === undefined) return add([last])
    // `force-share` is needed on a full disk. There the previous top node cannot store its bitmaps, and keeps its write
    // lock until it is closed below.
    return lend(frozen, (lent) => add([{ path: frozen, lent }, last], { 'force-share': true }), 'to read')
  }
  await lend(base, open, 'to read')
  const nodes = await nodesOf(qmp)
  const top = topOf(nodes, slot)['node-name']
  await qmp.execute('blockdev-reopen', {
    options: [{ ...overlayNode(top, `${top}-file`), ...options, backing: under }],
  })
  // Previous top nodes are deleted first, because they hold references to their backing nodes.
  for (const unused of [`^disk${slot}(-top\\d+)?$`, `^disk${slot}-(under\\w+|base)$`])
    for (const { 'node-name': name } of nodes)
      if (new RegExp(unused).test(name) && name !== top && name !== under)
        await qmp.execute('blockdev-del', { 'node-name': name })
}

/**
 * Returns whether a disk's files can be changed under the QEMU process that writes the disk. That process must not read
 * the base file from a socket, must not be a daemon of an earlier release, and must be able to reopen its top file by
 * name.
 */
export async function isReady({ qmp }: Writer, slot: number): Promise<boolean> {
  const nodes = await nodesOf(qmp)
  const has = (name: string): boolean => nodes.some((node) => node['node-name'] === name)
  const top = topOf(nodes, slot)
  return has(`${top['node-name']}-file`) && !has(`disk${slot}-served`) && !top.file.includes(nextPath('', ''))
}
