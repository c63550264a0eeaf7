/**
 * Copies the data page by page, with a checkpoint after each. A crash repeats at most one page.
 */
import type { TransferItem } from '../ports/transfer/collection.ts'
import { additionSpace } from '../ports/transfer/move-mark.ts'
import type { CollectionKind, RecordItem } from '../ports/transfer/transfer.ts'
import type { Stores } from './checks.ts'
import { allKinds, collectionOf, namesOf, type Position, pagesOf } from './store.ts'

export interface CopyOptions {
  readonly from: Position | undefined
  /** Subtracted from the versions of records, because nodes add it again. */
  readonly gap: bigint
  /** Confirms the claim before each write. */
  confirm(): Promise<void>
  save(position: Position): Promise<void>
  copied(kind: CollectionKind, name: string, count: number): void
}

export async function copyAll(
  { source, target, kinds }: Stores,
  options: CopyOptions,
): Promise<void> {
  const { from, gap } = options
  for (const kind of kinds) {
    if (from && allKinds.indexOf(kind) < allKinds.indexOf(from.kind)) continue
    const [reader, writer] = [collectionOf(source, kind), collectionOf(target, kind)]
    for (const name of await namesOf(source, kind)) {
      const begun = from?.kind === kind && name <= from.name ? from : undefined
      if (begun && (name < begun.name || begun.after === undefined)) continue
      let state = begun?.state
      for await (const { items, next } of pagesOf(
        (after) => reader.read(name, after),
        begun?.after,
      )) {
        await options.confirm()
        if (kind !== 'records') state = await writer.write(name, items, state)
        else if (items.length > 0)
          await writer.write(
            name,
            items.map((item) => lowered(item, gap)),
            undefined,
          )
        await options.save(next === undefined ? { kind, name } : { kind, name, after: next, state })
        options.copied(kind, name, items.length)
      }
    }
  }
}

function lowered(item: TransferItem, gap: bigint): RecordItem {
  const record = item as RecordItem
  const version = BigInt(record.local.version) - gap
  return { ...record, local: { version: String(version > 0n ? version : 1n) } }
}

/**
 * Copies the remembered ids of additions. There is no checkpoint, so a crash repeats all of it.
 * @returns when the last of them expires, or 0.
 */
export async function copyAdditions(
  { source, target }: Stores,
  confirm: CopyOptions['confirm'],
): Promise<number> {
  const nowMs = await source.nowMs()
  let untilMs = 0
  for await (const page of pagesOf(source.additions)) {
    const items = page.items
      .filter(({ expiresAtMs }) => expiresAtMs > nowMs)
      .map(({ digest, answer, expiresAtMs }): RecordItem => {
        untilMs = Math.max(untilMs, expiresAtMs)
        return { type: 'record', key: digest, value: answer, expiresAtMs, local: { version: '1' } }
      })
    await confirm()
    if (items.length > 0)
      await collectionOf(target, 'records').write(additionSpace, items, undefined)
  }
  return untilMs
}
