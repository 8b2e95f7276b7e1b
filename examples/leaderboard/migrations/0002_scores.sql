create table scores (
  player text primary key references seats (player),
  points integer not null
);

create index scores_by_points on scores (points desc, player);
