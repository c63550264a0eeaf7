/**
 * Lazy opening of the parts that join the user's database.
 */

/** All callers share one opening. One that has failed is tried again by the next caller. */
export function openedOnce<Opened>(open: () => Promise<Opened>): () => Promise<Opened> {
  let opening: Promise<Opened> | undefined
  return () => {
    opening ??= open().catch((error: unknown) => {
      opening = undefined
      throw error
    })
    return opening
  }
}
