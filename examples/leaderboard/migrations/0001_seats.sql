-- A tournament has 100 seats, and a player takes at most one.
create table seats (
  id integer primary key,
  player text unique
);

insert into seats (id) select generate_series(1, 100);
