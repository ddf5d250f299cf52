/** Formats a count with its noun, as in `1 peer` and `2 peers`. The status page has its own copy, which browsers load. */
export const many = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`
