/**
 * Extracts the last screen of a guest's output, which is shown when a console is opened. Terminal queries are removed,
 * because the terminal would answer them again, and the guest would take the answers for typed text.
 */
/** A serial console has 24 lines. Two are left for the CLI's note on how to leave the console. */
const LINES = 22
const BYTES_MAX = 32 * 1024

/** The sequences that clear the screen. Output before the last of them is dropped. */
const CLEARS = ['\u001b[2J', '\u001bc', '\u001b[H\u001b[J', '\u001b[?1049h']

/** Matches terminal queries: for status, cursor position, device, version, colours and settings, and ENQ. */
const QUESTIONS =
  // oxlint-disable-next-line no-control-regex
  /\u001b\[[>=?]?[\d;]*[cnqx]|\u001b\[\d*(?:;\d*)*t|\u001b\[\??\d+\$p|\u001bZ|\u001bP[+$]q[^\u001b]*\u001b\\|\u001b\]\d+;(?:\d+;)?\?(?:\u0007|\u001b\\)|\u0005/g

export function lastScreen(output: Uint8Array): Uint8Array {
  const text = Buffer.from(output.subarray(-BYTES_MAX)).toString('latin1')
  const lines = text.split('\n')
  // The first line may begin in the middle of a character or an escape sequence.
  if (output.length > BYTES_MAX && lines.length > 1) lines.shift()
  const screen = lines.slice(-LINES).join('\n')
  const cleared = Math.max(0, ...CLEARS.map((each) => screen.lastIndexOf(each)))
  return Buffer.from(screen.slice(cleared).replaceAll(QUESTIONS, ''), 'latin1')
}
