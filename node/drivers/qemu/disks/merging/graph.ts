/**
 * What a running QEMU is told when the files of a disk change (../files/layers.ts). QEMU cannot rename a node, so the top one has a new name after
 * each freeze, and everyone finds it with `topOf`:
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

/** A guest, a container or the daemon of a copy. `options`: of its top nodes, beyond the usual ones. */
export type Writer = Pick<RunningGuest, 'lend' | 'qmp'> & { readonly options?: object }

/** Has QEMU write to the new top file, whose header names `frozen`. */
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
  // The bitmaps are filled after the switch, because an I/O thread may complete a write to the old top between two actions.
  await qmp.execute('transaction', { actions: [...added, snapshot, ...merged] })
}

/**
 * A standby needs its bitmaps, a move the changes since the image that it has sent, and a delta those since the previous point. The next
 * image needs none: the new overlay has only what was written since the frozen one.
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

/** Has QEMU open the files under the top overlay again, and close those that it had. @param frozen Undefined once it is merged. */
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
    // On a full disk the earlier top cannot store its bitmaps, and keeps its lock for writing until it is closed below.
    return lend(frozen, (lent) => add([{ path: frozen, lent }, last], { 'force-share': true }), 'to read')
  }
  await lend(base, open, 'to read')
  const nodes = await nodesOf(qmp)
  const top = topOf(nodes, slot)['node-name']
  await qmp.execute('blockdev-reopen', {
    options: [{ ...overlayNode(top, `${top}-file`), ...options, backing: under }],
  })
  // An earlier top comes first, because it holds the others.
  for (const unused of [`^disk${slot}(-top\\d+)?$`, `^disk${slot}-(under\\w+|base)$`])
    for (const { 'node-name': name } of nodes)
      if (new RegExp(unused).test(name) && name !== top && name !== under)
        await qmp.execute('blockdev-del', { 'node-name': name })
}

/** Whether its files can be changed: it reads no base from a process, is no daemon of an earlier version, and can open its file again. */
export async function isReady({ qmp }: Writer, slot: number): Promise<boolean> {
  const nodes = await nodesOf(qmp)
  const has = (name: string): boolean => nodes.some((node) => node['node-name'] === name)
  const top = topOf(nodes, slot)
  return has(`${top['node-name']}-file`) && !has(`disk${slot}-served`) && !top.file.includes(nextPath('', ''))
}
