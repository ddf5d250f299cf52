/** The part of sax that we use; it brings no types of its own. */
declare module 'sax' {
  type Parser = {
    readonly line: number
    onerror: (error: Error) => void
    ondoctype: () => void
    onopentag: (tag: { name: string; attributes: Record<string, string> }) => void
    onclosetag: () => void
    ontext: (text: string) => void
    oncdata: (text: string) => void
    write(text: string): Parser
    close(): void
  }
  const sax: { parser(isStrict: true, options: { strictEntities: true }): Parser }
  export default sax
}
