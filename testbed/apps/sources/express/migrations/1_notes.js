export const up = (knex) =>
  knex.schema.createTable("notes", (table) => {
    table.text("text");
    table.boolean("processed").defaultTo(false);
  });

export const down = (knex) => knex.schema.dropTable("notes");
