/** The part of hypercore 11 that we use; it brings no types of its own. */
declare module 'hypercore' {
  export type TreeNode = { readonly index: number; readonly size: number; readonly hash: Buffer }
  export type HypercoreProof = {
    readonly fork: number
    readonly block: {
      readonly index: number
      readonly value: Buffer
      readonly nodes: readonly TreeNode[]
    } | null
    readonly hash: null
    readonly seek: null
    readonly upgrade: {
      readonly start: number
      readonly length: number
      readonly nodes: readonly TreeNode[]
      readonly additionalNodes: readonly TreeNode[]
      readonly signature: Buffer
    } | null
    readonly manifest: null
  }
  export type Manifest = {
    readonly version: number
    readonly signers: readonly { readonly publicKey: Buffer }[]
  }
  export type HypercoreOptions = {
    readonly keyPair?: { readonly publicKey: Buffer; readonly secretKey: Buffer }
    readonly key?: Buffer
    readonly createIfMissing?: boolean
    readonly manifest?: Manifest
  }
  type CoreStorage = { close(): Promise<void> }
  export default class Hypercore {
    /** Returns the key of a hypercore whose only signer is `publicKey`. */
    static key(publicKey: Uint8Array): Buffer
    static defaultStorage(
      folder: string,
      options: { readonly allowBackup: boolean; readonly writeBufferSize?: number },
    ): CoreStorage
    constructor(storage: CoreStorage, options?: HypercoreOptions)
    readonly key: Buffer
    readonly length: number
    ready(): Promise<void>
    append(blocks: Uint8Array[]): Promise<{ length: number }>
    get(index: number, options: { readonly wait: false }): Promise<Buffer | null>
    has(index: number): Promise<boolean>
    /** Drops the hypercore's entries from `start` to before `end`. Their hashes stay. */
    clear(start: number, end: number): Promise<unknown>
    treeHash(length: number): Promise<Buffer>
    /**
     * Returns a Merkle proof. `nodes` is the number of tree levels between the entry and a node that the receiver
     * already has.
     */
    proof(of: {
      readonly block?: { readonly index: number; readonly nodes: number }
      readonly upgrade?: { readonly start: number; readonly length: number }
    }): Promise<HypercoreProof>
    applyProof(proof: HypercoreProof): Promise<boolean>
    /** Checks a Merkle proof that begins at the start of the hypercore. Changes nothing. */
    verifyFullyRemote(proof: HypercoreProof): Promise<unknown>
    setUserData(key: string, value: Buffer): Promise<void>
    getUserData(key: string): Promise<Buffer | null>
    close(): Promise<void>
  }
}
