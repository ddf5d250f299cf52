/** The messages between the console's page and `godwit ui`. */
import type { Method } from '../../rpc/operations.ts'
import type { Rights } from '../../state/access/rights.ts'
import type { Forms, Order } from './orders.ts'

/** What the page reads once, when it is loaded. */
export type Setup = {
  readonly forms: Forms
  readonly rights: Rights
  /** The operations of the console that these rights allow. */
  readonly allowed: readonly Method[]
  /** The names of the catalog's images. */
  readonly catalog: readonly string[]
  /** The zone in which commands read and print times. The page shows its times in the same zone. */
  readonly timeZone: string
  readonly nameLengthMax: number
  /** The tasks that earlier pages have started. */
  readonly taskIds: readonly number[]
}

/** The answer to a GET request of the page. It has either a value or an error. */
export type ReadAnswer<T> = {
  readonly value: T
  readonly error?: string
  /** Whether the peer would refuse the same request again, until it is upgraded or the operator's rights change. */
  readonly isLasting?: boolean
}

/** A request to run commands one after the other, up to the first that fails. */
export type RunRequest = {
  readonly orders: readonly Order[]
  /**
   * A `task` goes on when its page is closed or reloaded. All other runs end with their WebSocket: a `check` is a dry
   * run that prints JSON, a `preview` is a dry run for people, and a `viewer` shows a guest's console or screen.
   */
  readonly purpose: 'task' | 'check' | 'preview' | 'viewer'
  /** The size of a file that the page sends in binary frames, as the standard input of the command. */
  readonly uploadBytes?: number | undefined
}

/** The whole state of a run, which is sent again after each change. The page sends `yes`, `no` or `cancel`. */
export type RunState = {
  readonly id: number
  /** The words of each command line. */
  readonly lines: readonly (readonly string[])[]
  /** What a terminal would show. */
  readonly text: string
  /** The standard output of a check. */
  readonly json: string
  /** The question that waits for an answer, or an empty text. */
  readonly question: string
  /** Whether the command waits for something that Ctrl-C would end, such as a job. */
  readonly canCancel: boolean
  /** The bytes of the upload that the command has read. */
  readonly receivedBytes: number
  /** Whether the command has a file that waits for the browser at `download/ID`. */
  readonly hasDownload: boolean
  /** The exit status, or null while a command runs. */
  readonly exit: number | null
}

/** The state of a run that has not begun. */
export const NEW_RUN: RunState = {
  id: 0,
  lines: [],
  text: '',
  json: '',
  question: '',
  canCancel: false,
  receivedBytes: 0,
  hasDownload: false,
  exit: null,
}

/** The most finished tasks that `godwit ui` keeps, and that the page lists. */
export const ENDED_MAX = 20

/** The page sends an upload in frames of this size, and at most this many frames ahead of `receivedBytes`. */
export const UPLOAD = { frameBytes: 512 * 1024, framesAhead: 8 }
