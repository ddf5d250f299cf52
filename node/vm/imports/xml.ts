/** Reads XML into a tree whose names have no namespace prefixes. A DOCTYPE is refused, so no entity is ever defined. */
// oxlint-disable unicorn/prefer-add-event-listener -- the parser of sax is no EventTarget
import sax from 'sax'
import { lowerFirst } from '../../base/text.ts'
import { refuse } from './foreign-vm.ts'

/** The limits of a document, which are many times what the descriptions of large appliances need. */
const DEPTH_MAX = 64
const ELEMENTS_MAX = 100_000

export class Element {
  readonly name: string
  readonly children: Element[] = []
  text = ''
  readonly #attributes: ReadonlyMap<string, string>

  constructor(name: string, attributes: Readonly<Record<string, string>> = {}) {
    this.name = local(name)
    this.#attributes = new Map(Object.entries(attributes).map(([key, value]) => [local(key), value]))
  }

  /** Returns all elements at a path such as `devices/disk`. An empty path means this element. */
  all(path: string): Element[] {
    let found: Element[] = [this]
    for (const step of path.split('/').filter(Boolean))
      found = found.flatMap(({ children }) => children.filter(({ name }) => name === step))
    return found
  }

  /** Returns the first non-empty text or attribute at a path such as `os/type`, `os/type@arch` or `@id`. */
  get(path: string): string | undefined {
    const [elements = '', attribute] = path.split('@')
    return this.all(elements)
      .map((each) => (attribute === undefined ? each.text : each.#attributes.get(attribute))?.trim())
      .find(Boolean)
  }
}

const local = (name: string): string => name.slice(name.indexOf(':') + 1)

export function parseXml(text: string): Element {
  const parser = sax.parser(true, { strictEntities: true })
  const document = new Element('')
  const open = [document]
  const current = (): Element => open.at(-1) ?? document
  let count = 0
  parser.onerror = ({ message }) =>
    refuse(
      document.children.length > 1
        ? 'it has several XML documents'
        : `its XML is damaged or incomplete in line ${parser.line + 1}: ${lowerFirst(message.split('\n')[0] ?? '')}`,
    )
  parser.ondoctype = () => refuse('its XML has a DOCTYPE, whose entities could name files of this host')
  parser.onopentag = ({ attributes, name }) => {
    if (open.length > DEPTH_MAX || ++count > ELEMENTS_MAX)
      refuse(`its XML has more than ${ELEMENTS_MAX} elements, or ${DEPTH_MAX} levels`)
    const element = new Element(name, attributes)
    current().children.push(element)
    open.push(element)
  }
  parser.onclosetag = () => void open.pop()
  parser.ontext = parser.oncdata = (part) => void (current().text += part)
  parser.write(text).close()
  const [root, second] = document.children
  return root && !second ? root : refuse(`it has ${document.children.length} XML documents, not one`)
}
