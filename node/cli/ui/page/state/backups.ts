/** Reads the backups of all repositories that the console's peer uses. */
import type { Answer } from '../../../../rpc/operations.ts'
import { mayAsk } from './mesh.ts'
import { read, type Reading, SELDOM_MS, usePolled } from './reads.ts'

export type Repository = Answer<'backup.list'> & { readonly place: string; readonly error?: string }

export const useRepositories = (): Reading<Repository[]> =>
  usePolled(mayAsk('backup.list') && 'repositories', readRepositories, SELDOM_MS)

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
