/**
 * The configurations that the search has visited, each a set of placed operations and a model state. Reaching one again by
 * another order would fail again. Entries are found by hash and then compared in full, so a collision cannot change a verdict.
 *
 * The set is stored compactly, as the length of its complete prefix, a window of bits as wide as the history's concurrency,
 * and the bits of the open operations.
 */

/** The number of entries that all searches of one check may still store. */
export interface MemoPool {
  left: number
}

export interface DoneSet {
  /** Bits of the completed operations: words before `firstWord` are full, those after `lastWord` empty. */
  readonly words: Int32Array
  firstWord: number
  lastWord: number
  /** Bits of the open operations. */
  readonly openWords: Int32Array
  /** Whether the last operation was open, which restricts what may come next. */
  afterOpen: boolean
  /** Exclusive or of one random-looking number for each operation done (Zobrist, 1970). */
  hash: number
}

export interface Memo<State> {
  /** Returns `full` if the pool is exhausted and the entry was not stored. */
  add(done: DoneSet, state: State, stateHash: number): 'new' | 'known' | 'full'
  readonly size: number
  /** Returns all entries to the pool. */
  clear(): void
}

export function createMemo<State>(
  equal: (a: State, b: State) => boolean,
  pool: MemoPool,
): Memo<State> {
  let size = 0
  /** An open-addressing table of entry numbers plus one. It is at most half full. */
  let table = new Int32Array(64)
  // Entry n has `hashes[n]`, `states[n]`, and its set in `words` from `offsets[n]` up to `offsets[n + 1]`.
  let hashes = new Int32Array(32)
  let offsets = new Float64Array(33)
  let words = new Int32Array(128)
  let states: State[] = []

  function matches(entry: number, done: DoneSet): boolean {
    let at = offsets[entry] ?? 0
    const length = done.lastWord - done.firstWord + 1
    if ((offsets[entry + 1] ?? 0) - at !== 1 + length + done.openWords.length) return false
    if (words[at++] !== header(done)) return false
    for (let word = done.firstWord; word <= done.lastWord; word++) {
      if (words[at++] !== done.words[word]) return false
    }
    for (let word = 0; word < done.openWords.length; word++) {
      if (words[at++] !== done.openWords[word]) return false
    }
    return true
  }

  function store(done: DoneSet): void {
    let at = offsets[size] ?? 0
    const needed = at + 2 + done.lastWord - done.firstWord + done.openWords.length
    if (needed > words.length) words = resize(words, Math.max(needed, words.length * 2))
    words[at++] = header(done)
    for (let word = done.firstWord; word <= done.lastWord; word++)
      words[at++] = done.words[word] ?? 0
    words.set(done.openWords, at)
    offsets[size + 1] = at + done.openWords.length
  }

  function growIfFull(): void {
    if (size + 1 < hashes.length) return
    hashes = resize(hashes, hashes.length * 2)
    const larger = new Float64Array(hashes.length + 1)
    larger.set(offsets)
    offsets = larger
    table = new Int32Array(hashes.length * 2)
    for (let entry = 0; entry < size; entry++) {
      let slot = (hashes[entry] ?? 0) & (table.length - 1)
      while (table[slot] !== 0) slot = (slot + 1) & (table.length - 1)
      table[slot] = entry + 1
    }
  }

  return {
    add(done, state, stateHash) {
      const hash = done.hash ^ Math.imul(stateHash, 0x9e3779b1) ^ (stateHash >>> 15)
      let slot = hash & (table.length - 1)
      for (let stored = table[slot] ?? 0; stored !== 0; stored = table[slot] ?? 0) {
        const entry = stored - 1
        if (
          hashes[entry] === hash &&
          matches(entry, done) &&
          equal(states[entry] as State, state)
        ) {
          return 'known'
        }
        slot = (slot + 1) & (table.length - 1)
      }
      if (pool.left <= 0) return 'full'
      pool.left -= 1
      store(done)
      hashes[size] = hash
      table[slot] = size + 1
      states.push(state)
      size += 1
      growIfFull()
      return 'new'
    },
    get size() {
      return size
    },
    clear() {
      pool.left += size
      size = 0
      table = new Int32Array(64)
      hashes = new Int32Array(32)
      offsets = new Float64Array(33)
      words = new Int32Array(128)
      states = []
    },
  }
}

function header(done: DoneSet): number {
  return done.firstWord * 2 + (done.afterOpen ? 1 : 0)
}

function resize(array: Int32Array<ArrayBuffer>, length: number): Int32Array<ArrayBuffer> {
  const larger = new Int32Array(length)
  larger.set(array)
  return larger
}
