/**
 * One kind of a namespace's data in a form that does not depend on the engine, for `holdfast move`. No service runs meanwhile.
 * Values are copied as they are stored, so ciphertext needs no secret.
 */
export interface Collection<Item extends TransferItem> {
  /** The job names, queues, topics or record spaces that exist. It creates nothing, also in a store without tables. */
  names(): Promise<readonly string[]>
  /**
   * A page of about 1_000 items or 4 MB, at a cost that does not grow with the number of earlier pages. It changes no data.
   * @param after `next` of the page before, which may have been read by another process.
   */
  read(name: string, after: string | undefined): Promise<TransferPage<Item>>
  /**
   * Stores a page that another engine has read. After a crash the last call is repeated with the same `state`, whether it was
   * applied wholly, in part or not at all; items that have expired meanwhile are then missing.
   * @param state what the call for the page before returned.
   */
  write(
    name: string,
    items: readonly Item[],
    state: string | undefined,
  ): Promise<string | undefined>
}

export interface TransferPage<Item> {
  /** May be empty although more follow. */
  readonly items: readonly Item[]
  /** Absent at the end. */
  readonly next?: string | undefined
}

/**
 * Plain JSON, with times in milliseconds since 1970. Source and target are equal if they give the same items, in any order and
 * apart from `local`.
 */
export interface TransferItem {
  readonly type: string
  /** When the store deletes it. */
  readonly expiresAtMs?: number | undefined
  /** What the target needs but does not keep as it is, such as positions and versions. */
  readonly local?: unknown
}
