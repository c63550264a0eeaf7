/**
 * Copies the data page by page, with a checkpoint after each. A crash repeats at most one page.
 */
import type { TransferItem } from '../../core/ports/transfer/collection.ts'
import { additionSpace } from '../../core/ports/transfer/move-mark.ts'
import type { CollectionKind, RecordItem } from '../../core/ports/transfer/transfer.ts'
import type { Stores } from './checks.ts'
import { allKinds, getCollection, listNames, type Position, readPages } from './store.ts'

export interface CopyOptions {
  readonly from: Position | undefined
  /** Subtracted from the versions of records, because nodes add it again. */
  readonly gap: bigint
  /** Confirms the claim before each write. */
  confirm(): Promise<void>
  save(position: Position): Promise<void>
  onCopied(kind: CollectionKind, name: string, count: number): void
}

export async function copyAll(
  { source, target, kinds }: Stores,
  options: CopyOptions,
): Promise<void> {
  const { from, gap } = options
  for (const kind of kinds) {
    if (from && allKinds.indexOf(kind) < allKinds.indexOf(from.kind)) continue
    const reader = getCollection(source, kind)
    const writer = getCollection(target, kind)
    for (const name of await listNames(source, kind)) {
      const resumeAt = from?.kind === kind && name <= from.name ? from : undefined
      if (resumeAt && (name < resumeAt.name || resumeAt.after === undefined)) continue
      let state = resumeAt?.state
      for await (const { items, next } of readPages(
        (after) => reader.read(name, after),
        resumeAt?.after,
      )) {
        await options.confirm()
        if (kind !== 'records') state = await writer.write(name, items, state)
        else if (items.length > 0)
          await writer.write(
            name,
            items.map((item) => subtractGap(item, gap)),
            undefined,
          )
        await options.save(next === undefined ? { kind, name } : { kind, name, after: next, state })
        options.onCopied(kind, name, items.length)
      }
    }
  }
}

function subtractGap(item: TransferItem, gap: bigint): RecordItem {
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
  for await (const page of readPages(source.additions)) {
    const items = page.items
      .filter(({ expiresAtMs }) => expiresAtMs > nowMs)
      .map(({ digest, answer: result, expiresAtMs }): RecordItem => {
        untilMs = Math.max(untilMs, expiresAtMs)
        return { type: 'record', key: digest, value: result, expiresAtMs, local: { version: '1' } }
      })
    await confirm()
    if (items.length > 0)
      await getCollection(target, 'records').write(additionSpace, items, undefined)
  }
  return untilMs
}
