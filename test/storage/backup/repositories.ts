/** A repository in memory, and the steps that its tests share. */
import type { ExecutionContext } from 'ava'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { localImages } from '../../../storage/backup/local-images.ts'
import { readIndex } from '../../../storage/backup/pack-index.ts'
import {
  createRepository,
  openRepository,
  readBackups,
  type Repository,
} from '../../../storage/backup/repository.ts'
import { save } from '../../../storage/backup/save.ts'
import { newKey } from '../../../storage/backup/sealing.ts'
import { verify } from '../../../storage/backup/verify.ts'
import { type Host, MemoryObjects, newHost, TASK } from './support.ts'

export const KEY = newKey()
export const CRANE = { peer: 'crane', run: '1' }
export const HERON = { peer: 'heron', run: '1' }
export type InMemory = Repository & { readonly objects: MemoryObjects }

export async function made(
  t: ExecutionContext,
  isPlain = false,
): Promise<{ host: Host; repository: InMemory }> {
  const objects = new MemoryObjects()
  const key = isPlain ? undefined : KEY
  await createRepository(objects, key)
  return { host: await newHost(t), repository: { ...(await openRepository(objects, key)), objects } }
}

export const copyOf = ({ objects, sealer }: InMemory): InMemory => ({
  sealer,
  objects: new MemoryObjects(objects),
})

export const saved = (
  repository: Repository,
  host: Host,
  point: Point,
  owner = CRANE,
  task = TASK,
): Promise<Backup> => save(repository, localImages(host), { point, storedMs: 1 }, owner, task)

/** The numbers of the points that can be restored. */
export async function whole(repository: Repository): Promise<number[]> {
  const { backups } = await readBackups(repository)
  const { faults } = await verify({ repository, index: await readIndex(repository) }, backups, TASK)
  return backups
    .filter((each) => !faults.some(({ backup }) => backup === each))
    .map(({ point }) => point.number)
}
