/**
 * Copies the counts and blocks of rate limits. They merge with those of the target, which may have served that port all along.
 */
import type { PortMark } from '../../core/ports/transfer/move-mark.ts'
import { readPages, type Store } from './store.ts'

const writesMax = 500

/** Whether the target's limits are left from an earlier move, so that they may have blocks which were ended since. */
export const hasOldRates = (mark: PortMark | undefined, replace: boolean): boolean =>
  mark?.state === 'left' ||
  (replace && (mark?.state === 'arrived' || (mark?.state === 'arriving' && !mark.isUntouched)))

export async function hasRates({ rates }: Store): Promise<boolean> {
  if (rates === undefined) return false
  for await (const { items } of readPages(rates.read)) if (items.length > 0) return true
  return false
}

/** There is no checkpoint, so a crash repeats all of it. @returns the number of keys. */
export async function copyRates(
  { source, target }: { readonly source: Store; readonly target: Store },
  mustClear: boolean,
  confirm: () => Promise<void>,
): Promise<number> {
  if (source.rates === undefined || target.rates === undefined) return 0
  let count = 0
  if (mustClear) await confirm().then(target.rates.clear)
  const nowMs = await source.nowMs()
  for await (const page of readPages(source.rates.read)) {
    const items = page.items.filter(
      ({ kind, used, previous, expiresAtMs }) =>
        expiresAtMs > nowMs && (kind === 'block' || used + previous > 0),
    )
    for (let from = 0; from < items.length; from += writesMax) {
      await confirm()
      await target.rates.write(items.slice(from, from + writesMax))
    }
    count += items.length
  }
  return count
}
