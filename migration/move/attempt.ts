/** Names an attempt to migrate a running guest, by the ULID of the move and the attempt's number within the move. */
const ULID_LENGTH = 26

export const attemptName = (m: string, attempt: number): string => `${m}.${attempt}`

export const moveOfAttempt = (name: string): string => name.slice(0, ULID_LENGTH)

export const numberOfAttempt = (name: string): number => Number(name.slice(ULID_LENGTH + 1))
