/** Sizes and shapes of JSON messages, for the protocols that fill datagrams. */

/** What fits into one packet, also when it is encrypted. */
export const datagramBytes = 800

/** An upper bound for well-formed text as JSON in UTF-8, with its quotes and a comma. */
export function textBytes(text: string): number {
  let bytes = text.length + 3
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index)
    if (code > 127) bytes += 2
    else if (code < 32) bytes += 5
    else if (code === 34 || code === 92) bytes += 1
  }
  return bytes
}

export function isText(value: unknown, lengthMax: number): value is string {
  return typeof value === 'string' && value.length <= lengthMax
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export function isList<Item>(
  list: readonly Item[],
  lengthMax: number,
  isItem: (item: Item) => boolean,
): boolean {
  return Array.isArray(list) && list.length <= lengthMax && list.every(isItem)
}
