/** Returns a handler for `catch` that gives `value` for a file that does not exist, and throws any other error again. */
export const ifMissing =
  <T>(value: T) =>
  (error: NodeJS.ErrnoException): T => {
    if (error.code !== 'ENOENT') throw error
    return value
  }
