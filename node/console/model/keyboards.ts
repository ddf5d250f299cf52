/**
 * Translates text into keystrokes for a guest's screen. A screen transmits the positions of keys, and the guest's own
 * keyboard layout decides which character a key gives.
 */

/** The keys to hold down in this order, by their names in `KeyboardEvent.code`. */
export type Keystroke = readonly string[]

const keys = (prefix: string, names: string): string[] => names.split('').map((name) => prefix + name)

/** The keys that give characters, row by row. */
const KEYS = [
  ['Backquote', ...keys('Digit', '1234567890'), 'Minus', 'Equal'],
  [...keys('Key', 'QWERTYUIOP'), 'BracketLeft', 'BracketRight'],
  [...keys('Key', 'ASDFGHJKL'), 'Semicolon', 'Quote', 'Backslash'],
  ['IntlBackslash', ...keys('Key', 'ZXCVBNM'), 'Comma', 'Period', 'Slash'],
]
const MODIFIERS = [[], ['ShiftLeft'], ['AltRight']]

/**
 * `levels` has the characters of KEYS without a modifier, with Shift and with AltGr. A space stands for a key without a
 * character. The `dead` characters appear only when Space follows.
 */
const LAYOUTS = {
  US: {
    levels: [
      ['`1234567890-=', 'qwertyuiop[]', "asdfghjkl;'\\", ' zxcvbnm,./'],
      ['~!@#$%^&*()_+', 'QWERTYUIOP{}', 'ASDFGHJKL:"|', ' ZXCVBNM<>?'],
    ],
    dead: '',
  },
  German: {
    levels: [
      ['^1234567890ß', 'qwertzuiopü+', 'asdfghjklöä#', '<yxcvbnm,.-'],
      ['°!"§$%&/()=?`', 'QWERTZUIOPÜ*', "ASDFGHJKLÖÄ'", '>YXCVBNM;:_'],
      ['  ²³   {[]}\\', '@ €        ~', '', '|      µ'],
    ],
    dead: '^`',
  },
}
export type Keyboard = keyof typeof LAYOUTS
export const KEYBOARDS = Object.keys(LAYOUTS) as Keyboard[]

/** Returns the keystrokes that give a character, or an empty list if the layout lacks the character. */
export function keystrokesOf(character: string, keyboard: Keyboard): Keystroke[] {
  if (character === ' ') return [['Space']]
  const { dead, levels } = LAYOUTS[keyboard]
  for (const [level, rows] of levels.entries())
    for (const [row, characters] of rows.entries()) {
      const key = KEYS[row]?.[characters.indexOf(character)]
      if (key === undefined) continue
      const keystroke = [...(MODIFIERS[level] ?? []), key]
      return dead.includes(character) ? [keystroke, ['Space']] : [keystroke]
    }
  return []
}
