/**
 * The path that stands for a stream of a command, or for a file of the machine where the command was typed. Opening
 * such a path connects to a unix socket of this host (files/import/pipe-source.ts):
 *
 *   pipe+unix:///?socket=PATH&bytes=SIZE&name=FILE
 *
 * with the size where it is known. FILE is the path at the other machine, for the operator to read; standard streams
 * have none. FILE comes last, so that the path of a .torrent ends like any other.
 */
const PIPE = 'pipe+unix:'

export type PipePath = { readonly socket: string; readonly bytes: number; readonly name: string }

export const pipePath = (socket: string): string => `${PIPE}///?socket=${encodeURIComponent(socket)}`

export const withFile = (path: string, { bytes = 0, name }: Partial<PipePath>): string =>
  `${path}&bytes=${bytes}${name === undefined ? '' : `&name=${encodeURIComponent(name)}`}`

/** Returns the pipe path without the size and file name that the command has added. */
export const barePipePath = (path: string): string => path.replace(/&.*/s, '')

/** Parses a pipe path. Returns `undefined` for any other path. */
export function parsePipePath(path: string): PipePath | undefined {
  if (!path.startsWith(PIPE)) return undefined
  const given = URL.parse(path)?.searchParams
  return {
    socket: given?.get('socket') ?? '',
    bytes: Number(given?.get('bytes') ?? 0),
    name: given?.get('name') ?? '',
  }
}

/** Returns a path as the operator knows it. For a pipe path that is the name of the file, or "standard input". */
export function shownPath(path: string): string {
  const pipe = parsePipePath(path)
  return pipe === undefined ? path : pipe.name || 'standard input'
}
