/**
 * The rows that do not fit the definition. Loading them again helps only if the row or the code has changed, so they are not retried
 * like failed ones. Their ids are stored for the next deploy.
 */
import type { Catalog } from '../catalog.ts'
import type { IndexContext } from '../context.ts'
import { type Generation, rejectsName } from '../generations.ts'
import type { Registers } from '../registers.ts'
import type { LoadResult } from './row-loader.ts'

export const rejectedRowsOf = (
  { name }: IndexContext,
  catalog: Catalog,
  generation: Generation,
): Registers => catalog.listOf(rejectsName(name, generation))

export async function recordRejected(
  list: Registers,
  { written, rejected }: LoadResult,
): Promise<void> {
  const corrected = await list.filter([...written])
  await Promise.all([
    ...rejected.map((id) => list.replace(id, true)),
    ...corrected.map((id) => list.replace(id, undefined)),
  ])
}

export async function forgetRejected(list: Registers): Promise<void> {
  for await (const page of list.pages())
    await Promise.all(page.map(({ id }) => list.replace(id, undefined)))
}
