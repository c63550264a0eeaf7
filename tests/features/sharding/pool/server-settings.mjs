/** The tests of the pool create many small databases, and none crashes its server. On MySQL these halve the cost of a table. */
export const serverSettings = {
  postgres: { max_prepared_transactions: '50', fsync: 'off' },
  mysql: {
    'innodb-file-per-table': 'OFF',
    'innodb-doublewrite': 'OFF',
    'innodb-log-writer-threads': 'OFF',
    'innodb-sync-spin-loops': '0',
  },
}
