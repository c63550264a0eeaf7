/** The tests of the pool create many small databases, and none crashes its server. On MySQL these make a table cheaper. */
export const serverSettings = {
  postgres: { max_prepared_transactions: '50', fsync: 'off' },
  mysql: {
    'innodb-file-per-table': 'OFF',
    'innodb-doublewrite': 'OFF',
  },
}
