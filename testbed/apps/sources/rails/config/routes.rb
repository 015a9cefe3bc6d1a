Rails.application.routes.draw do
  root "notes#index"
  resources :notes, only: :create
  get "slow", to: "notes#slow"
  get "up", to: "rails/health#show"
end
