/** Bugs in aggregates and projections. */
export const eventSourcing = [
  [
    'append-conflict-ignored',
    'event-store.ts',
    'if (seq === undefined) return undefined',
    "if (seq === undefined) return '1'",
    'a command that lost against another is confirmed',
  ],
  [
    'repeat-decides-again',
    'commands.ts',
    'if (repeated)',
    'if (repeated && !isRefusal(decide(current.state)))',
    'a stored command is refused when it comes again',
  ],
  [
    'projector-not-fenced',
    'projection/checkpoint-table.ts',
    'AND position = ?`',
    'AND position >= ?`',
    'two processes apply the same batch',
  ],
  [
    'swap-while-behind',
    'projection/tables/copies.ts',
    '!isSame(now.live, live)',
    'false',
    'a rebuild takes away what a reader has seen',
  ],
  [
    'wait-one-short',
    'projection/position-waits.ts',
    '?.position ?? 0) >= position',
    '?.position ?? 0) >= position - 1',
    'wait returns before the read model has the command',
  ],
].map(([id, file, from, to, breaks]) => ({
  id,
  scenario: 'event-sourcing',
  file: `src/features/events/event-sourcing/${file}`,
  from,
  to,
  breaks,
}))
