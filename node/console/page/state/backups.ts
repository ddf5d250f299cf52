/** Reads the backups of all repositories that the console's peer uses. */
import type { Answer } from '../../../rpc/operations.ts'
import { isCreatedAfter, machineOf } from '../../../vm/twins.ts'
import { mayAsk, mesh } from './mesh.ts'
import { read, type Reading, SELDOM_MS, usePolled } from './reads.ts'

export type Repository = Answer<'backup.list'> & { readonly place: string; readonly error?: string }

export const useRepositories = (): Reading<Repository[]> =>
  usePolled(mayAsk('backup.list') && 'repositories', readRepositories, SELDOM_MS)

/**
 * Returns a function that finds the id of the VM to which a backup belongs. A VM that has come back from a backup has a
 * new id, and inherits the backups of the deleted VM.
 */
export function backupOwners(): (backup: { readonly vm: string }) => string {
  const machines = Map.groupBy(mesh().vms, ({ id }) => machineOf(id))
  return ({ vm }) => {
    const twins = (machines.get(machineOf(vm)) ?? []).map(({ id }) => id)
    return twins.includes(vm) ? vm : (twins.find((id) => isCreatedAfter(id, vm)) ?? vm)
  }
}

async function readRepositories(abort: AbortSignal): Promise<Repository[]> {
  const all: Repository[] = []
  // The repositories are read in turn, because a browser opens only six connections to a server.
  for (const place of (await read('backup.places', {}, abort)).places) {
    const listing = read('backup.list', { path: place }, abort)
    all.push({
      place,
      ...(await listing.catch(({ message }: Error) => ({ backups: [], unreadable: [], error: message }))),
    })
  }
  return all
}
