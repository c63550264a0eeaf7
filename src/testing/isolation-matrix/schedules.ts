/**
 * One schedule for each isolation anomaly: the statements of two transactions in a fixed order, with what each read
 * sees if the anomaly happens. The table begins with the rows 1 and 2, both of amount 0.
 *
 * The names are those of A. Adya (1999) and H. Berenson and others (1995); the method is that of M. Kleppmann's Hermitage.
 */

export type Anomaly =
  | 'dirtyWrite'
  | 'dirtyRead'
  | 'intermediateRead'
  | 'circularFlow'
  | 'vanishedTransaction'
  | 'nonRepeatableRead'
  | 'phantom'
  | 'lostUpdate'
  | 'readSkew'
  | 'writeSkew'
  | 'predicateSkew'

export interface ScheduleStep {
  readonly who: 'a' | 'b'
  readonly text: string
  readonly sees?: number
}

export const table: string = 'holdfast_isolation'

function statementsOf(who: ScheduleStep['who']) {
  return {
    reads: (id: number, sees: number) => ({
      who,
      sees,
      text: `SELECT amount FROM ${table} WHERE id = ${id}`,
    }),
    finds: (sees: number) => ({
      who,
      sees,
      text: `SELECT count(*) AS amount FROM ${table} WHERE amount > 0`,
    }),
    writes: (id: number, amount: number) => ({
      who,
      text: `UPDATE ${table} SET amount = ${amount} WHERE id = ${id}`,
    }),
    inserts: (id: number) => ({ who, text: `INSERT INTO ${table} VALUES (${id}, 5)` }),
    commits: { who, text: 'COMMIT' },
    aborts: { who, text: 'ROLLBACK' },
  }
}

const a = statementsOf('a')
const b = statementsOf('b')

export const schedules: Readonly<Record<Anomaly, readonly ScheduleStep[]>> = {
  // G0
  dirtyWrite: [
    a.writes(1, 5),
    b.writes(1, 6),
    b.writes(2, 6),
    a.writes(2, 5),
    a.commits,
    b.commits,
  ],
  // G1a
  dirtyRead: [a.writes(1, 5), b.reads(1, 5), a.aborts, b.commits],
  // G1b
  intermediateRead: [a.writes(1, 5), b.reads(1, 5), a.writes(1, 6), a.commits, b.commits],
  // G1c
  circularFlow: [
    a.writes(1, 5),
    b.writes(2, 6),
    a.reads(2, 6),
    b.reads(1, 5),
    a.commits,
    b.commits,
  ],
  // OTV
  vanishedTransaction: [
    a.writes(1, 5),
    b.reads(1, 5),
    b.reads(2, 0),
    a.writes(2, 5),
    a.commits,
    b.commits,
  ],
  // P2
  nonRepeatableRead: [a.reads(1, 0), b.writes(1, 5), b.commits, a.reads(1, 5), a.commits],
  // PMP
  phantom: [a.finds(0), b.inserts(3), b.commits, a.finds(1), a.commits],
  // P4
  lostUpdate: [a.reads(1, 0), b.reads(1, 0), a.writes(1, 5), a.commits, b.writes(1, 6), b.commits],
  // G-single
  readSkew: [a.reads(1, 0), b.writes(1, -5), b.writes(2, 5), b.commits, a.reads(2, 5), a.commits],
  // G2-item
  writeSkew: [a.reads(2, 0), b.reads(1, 0), a.writes(1, 5), a.commits, b.writes(2, 5), b.commits],
  // G2
  predicateSkew: [a.finds(0), b.finds(0), a.inserts(3), a.commits, b.inserts(4), b.commits],
}
